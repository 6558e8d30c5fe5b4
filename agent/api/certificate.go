package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// ACMEAccount is a user's choice of ACME server and account.
type ACMEAccount struct {
	Server string `json:"server"`         // letsencrypt, or the URL of a directory
	Roots  []byte `json:"ca,omitempty"`   // PEM file with the server's CA, if the system does not trust it
	Mail   string `json:"mail,omitempty"` // contact address
	Agree  bool   `json:"agree"`          // accept the server's terms of service
	// EABKeyID and EABHMACKey (base64url) are for servers that require external account binding.
	EABKeyID   string `json:"eab_kid,omitempty"`
	EABHMACKey string `json:"eab_hmac_key,omitempty"`
}

// ACMEInfo describes the configured ACME server.
type ACMEInfo struct {
	Directory string    `json:"directory"`
	Mail      string    `json:"mail,omitempty"`
	Since     time.Time `json:"since,omitzero"`
	By        string    `json:"by,omitempty"`
	Terms     string    `json:"terms,omitempty"` // URL of the terms of service, until they are accepted
}

// CertificateInfo describes a certificate, or a name that has none.
type CertificateInfo struct {
	Names    []string  `json:"names"`
	Uploaded bool      `json:"own"`
	Issuer   string    `json:"issuer,omitempty"`
	Until    time.Time `json:"until,omitzero"`
	State    string    `json:"state"`            // valid, ended, ordered, failed or none
	Reason   string    `json:"reason,omitempty"` // why the last order failed, or why there is no certificate
	Tried    time.Time `json:"tried,omitzero"`
	Next     time.Time `json:"next,omitzero"` // earliest time of the next order
	By       string    `json:"by,omitempty"`
	// Overridden are the names that the certificate covers, but for which an uploaded one is served.
	Overridden []CertificateOverride `json:"overridden,omitempty"`
	// Unserved are the nodes that do not serve it. Reason has them as text.
	Unserved []UnservedOn `json:"unserved,omitempty"`
	// Node is set for the certificate that a node reads from --tls-cert.
	Node string `json:"node,omitempty"`

	// Only the response to an upload has these. Unconfirmed is as in CertificateList.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	Warning     string   `json:"warning,omitempty"`
}

// CertificateList describes the cluster's certificates, without their keys.
type CertificateList struct {
	ACME         *ACMEInfo         `json:"acme,omitempty"` // nil if ACME is disabled
	Certificates []CertificateInfo `json:"certificates"`
	// Unconfirmed are the nodes that have not reported what they serve.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// Certificates returns the cluster's certificates, and the names that still need one.
func (c *Client) Certificates(ctx context.Context) (list CertificateList, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/certificates", nil, &list)
}

// PutCertificate uploads a certificate and its key, given as the contents of their files.
func (c *Client) PutCertificate(ctx context.Context, files ...[]byte) (i CertificateInfo, err error) {
	return i, c.call(ctx, http.MethodPost, "/v1/certificates", map[string]any{"files": files}, &i)
}

// OrderCertificate orders a certificate for a name immediately.
func (c *Client) OrderCertificate(ctx context.Context, name string) error {
	return c.call(ctx, http.MethodPost, "/v1/certificates/order", map[string]string{"name": name}, nil)
}

// RemoveCertificate removes the certificate for these names.
func (c *Client) RemoveCertificate(ctx context.Context, names ...string) (i CertificateInfo, err error) {
	return i, c.call(ctx, http.MethodDelete, "/v1/certificates?"+url.Values{"name": names}.Encode(), nil, &i)
}

// SetACME configures the ACME server. If a.Agree is false, it only returns the server's terms of
// service.
func (c *Client) SetACME(ctx context.Context, a ACMEAccount) (i ACMEInfo, err error) {
	return i, c.call(ctx, http.MethodPost, "/v1/acme", a, &i)
}

// DisableACME stops the cluster from ordering certificates.
func (c *Client) DisableACME(ctx context.Context) error {
	return c.call(ctx, http.MethodDelete, "/v1/acme", nil, nil)
}

// CertificateOverride is a name that a certificate covers, but for which an uploaded certificate is
// served instead.
type CertificateOverride struct {
	Name string   `json:"name"`
	By   []string `json:"by"` // the names of the certificate that is served
}

// TLSReport is what a node's proxy serves over TLS.
type TLSReport struct {
	Index uint64 `json:"index"`          // of the state whose certificates the proxy has
	Open  bool   `json:"open,omitempty"` // the HTTPS port is open
	Off   bool   `json:"off,omitempty"`  // the node is configured without that port
	// PortError is why the port cannot be opened.
	PortError string        `json:"port_error,omitempty"`
	Failures  []LoadFailure `json:"failures,omitempty"`
	// File is the certificate of --tls-cert, unless others are served for all its names.
	File *FileCertificate `json:"file,omitempty"`
}

// LoadFailure is a stored certificate that a node cannot load.
type LoadFailure struct {
	Names    []string  `json:"names"`
	Uploaded bool      `json:"own,omitempty"`
	Reason   string    `json:"reason"`
	Since    time.Time `json:"since"`
}

// FileCertificate is a certificate that one node reads from its own files.
type FileCertificate struct {
	Names  []string  `json:"names"`
	Issuer string    `json:"issuer"`
	Until  time.Time `json:"until"`
}

// UnservedOn is a node that does not serve a certificate.
type UnservedOn struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}
