package server

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

var certificateRoutes = []route{
	{"GET /v1/certificates", (*Server).listCertificates, anyRole, filtered, read("cert list")},
	{"POST /v1/certificates", (*Server).putCertificate, deploy, denied, action("cert put")},
	{"DELETE /v1/certificates", (*Server).removeCertificate, deploy, denied, action("cert rm")},
	{"POST /v1/certificates/order", (*Server).orderCertificate, deploy, denied, action("cert order", "name")},
	{"POST /v1/acme", withBody((*Server).setACME), admin, denied, action("cert auto")},
	{"DELETE /v1/acme", (*Server).removeACME, admin, denied, action("cert auto off")},
}

// CertificateService prepares the commands that store TLS certificates and ACME accounts.
type CertificateService interface {
	// Pair finds a certificate and its key in files, and seals the key.
	Pair(files [][]byte) (fsm.PutCertificate, error)
	// Account registers the cluster's account with an ACME server. Until the terms of service are
	// accepted, it only returns their URL.
	Account(ctx context.Context, a api.ACMEAccount) (c fsm.SetACME, terms string, err error)
}

// Certificates lists the certificates in a state, and the names that still need one.
func Certificates(v *fsm.State, now time.Time) api.CertificateList {
	out := api.CertificateList{Certificates: []api.CertificateInfo{}}
	if a := v.ACME; a.Directory != "" {
		out.ACME = &api.ACMEInfo{Directory: a.Directory, Mail: a.Mail, Since: api.TimeOf(a.Since), By: a.By}
	}

	ordered := v.ACMENames(now.UnixMilli())
	for _, c := range certificateEntries(v, ordered) {
		i := api.CertificateInfo{Names: c.Names, Uploaded: c.Uploaded, Issuer: c.Pair.Issuer,
			Until:  api.TimeOf(c.Pair.Until),
			Reason: c.Reason, Tried: api.TimeOf(c.TriedAt), By: c.By}
		if out.ACME != nil && !c.Uploaded && slices.Contains(ordered, c.Names[0]) {
			i.Next = api.TimeOf(v.ACME.NextOrder(c))
		}

		i.Overridden = certificateOverrides(v, c, now.UnixMilli())
		switch {
		case c.Pair.Until > now.UnixMilli():
			i.State = "valid"
		case c.Reason != "":
			i.State = "failed"
		case c.Pair.Until > 0:
			i.State = "ended"
		default:
			i.State = "ordered"
		}

		out.Certificates = append(out.Certificates, i)
	}

	for _, name := range uncoveredHosts(v) {
		out.Certificates = append(out.Certificates, missingCertificateInfo(name, out.ACME != nil, v.DNS.Login.Covers(name)))
	}

	return out
}

// certificateEntries returns the state's certificates. The ACME fallback of an uploaded certificate
// gets a separate entry.
func certificateEntries(v *fsm.State, ordered []string) (out []fsm.Certificate) {
	for _, c := range v.Certificates {
		if !c.Uploaded {
			out = append(out, c)
			continue
		}
		out = append(out, fsm.Certificate{Names: c.Names, Uploaded: true, Pair: c.Pair, By: c.By})
		// The fallback is listed once it has been issued, or while it is being ordered.
		if c.Fallback.Until > 0 || (c.TriedAt > 0 && slices.Contains(ordered, c.Names[0])) {
			c.Uploaded = false
			c.Pair = c.Fallback
			c.By = ""
			out = append(out, c)
		}
	}
	return out
}

// uncoveredHosts returns the hosts of services that no certificate entry covers.
func uncoveredHosts(v *fsm.State) (names []string) {
	for _, s := range v.Services {
		for _, host := range s.Spec.AllHosts() {
			name := appspec.NormalHost(host)
			if !s.Removing && !slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool { return c.Covers(name) }) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// missingCertificateInfo explains why a name has no certificate and how to get one.
func missingCertificateInfo(name string, acmeEnabled, hasDNSLogin bool) api.CertificateInfo {
	i := api.CertificateInfo{Names: []string{name}, State: "none",
		Reason: "run 'orchctl cert auto letsencrypt' to get one, or upload your own with 'orchctl cert put'"}
	switch {
	case strings.HasPrefix(name, "*") && !hasDNSLogin:
		i.Reason = "wildcard certificates cannot be issued with the HTTP-01 challenge: run 'orchctl dns login' for its zone, or upload your own with 'orchctl cert put'"
	case acmeEnabled:
		i.State, i.Reason = "ordered", ""
	}
	return i
}

func (s *Server) listCertificates(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	list, filter := Certificates(v, time.Now()), filterOf(r, v)
	s.markRejectedChains(list.Certificates, v)
	s.collectServing(r.Context(), v, 0).addTo(&list, time.Now())
	list.Certificates = slices.DeleteFunc(list.Certificates, filter.hidesCertificate)
	writeJSON(w, http.StatusOK, list)
}

func (s *Server) removeACME(w http.ResponseWriter, r *http.Request) {
	s.proposeAndReply(w, r, fsm.SetACME{By: s.callerName(r)})
}

func (s *Server) putCertificate(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Files [][]byte `json:"files"`
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	c, err := s.backend.Certificates.Pair(body.Files)
	if err != nil {
		writeError(w, err)
		return
	}

	c.By = s.callerName(r)
	i, err := s.storeCertificate(r.Context(), c)
	if err == nil && s.backend.Chains != nil {
		i.Warning = s.backend.Chains.ChainWarning(body.Files)
	}
	reply(w, i, err)
}

// storeCertificate commits an upload, and reports where it is served.
func (s *Server) storeCertificate(ctx context.Context, c fsm.PutCertificate) (i api.CertificateInfo, err error) {
	earlier, _ := s.view().Certificate(c.Names...)
	if err := s.commitCommand(ctx, idempotent, c); err != nil {
		return i, err
	}
	v, err := stateAfterPut(s.view(), c)
	if err != nil {
		return i, err
	}

	stored, _ := v.Certificate(c.Names...)
	i = api.CertificateInfo{Names: c.Names, Uploaded: true, Issuer: c.Pair.Issuer, Until: api.TimeOf(c.Pair.Until),
		State: "valid", By: c.By}
	i.Overridden = certificateOverrides(v, stored, time.Now().UnixMilli())
	if err := checkServed(stored, i.Overridden); err != nil {
		return i, err
	}

	reports := s.awaitServing(ctx, v)
	reports.markUnserved(&i)
	i.Unconfirmed = reports.unconfirmed
	if i.State == "failed" {
		return i, fmt.Errorf("%w: the certificate is stored, but is %s", fsm.ErrExists, i.Reason)
	}

	return i, reports.checkRenewalServed(earlier.Pair, c.Pair)
}

func (s *Server) orderCertificate(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Name string `json:"name"`
	}
	err := readJSON(w, r, &body)
	if err == nil && s.view().ACME.Directory == "" {
		err = fmt.Errorf("%w: no ACME server is configured: run 'orchctl cert auto letsencrypt' first",
			api.ErrBadRequest)
	}
	if err == nil && !appspec.ValidHost(body.Name) {
		err = fmt.Errorf("%w: invalid certificate name %q: expected a host name such as www.example.com", api.ErrBadRequest, body.Name)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.RequestCertificate{Name: appspec.NormalHost(body.Name), By: s.callerName(r)})
}

func (s *Server) removeCertificate(w http.ResponseWriter, r *http.Request) {
	names, err := findCertificateToRemove(s.view(), r.URL.Query()["name"])
	if err != nil {
		writeError(w, err)
		return
	}
	err = s.commitCommand(r.Context(), idempotent, fsm.RemoveCertificate{Names: names, By: s.callerName(r)})
	reply(w, api.CertificateInfo{Names: names, State: "none"}, err)
}

// findCertificateToRemove returns all names of the certificate that the user identified by some of
// them.
func findCertificateToRemove(v *fsm.State, names []string) ([]string, error) {
	for i := range names {
		names[i] = appspec.NormalHost(names[i])
	}
	slices.Sort(names)

	exact, exists := v.Certificate(names...)
	if !exact.Uploaded { // prefer an uploaded certificate with additional names to an ACME one
		var matches []string
		for _, c := range v.Certificates {
			if c.Uploaded && len(names) > 0 && !slices.ContainsFunc(names, func(n string) bool { return !slices.Contains(c.Names, n) }) {
				matches = append(matches, strings.Join(c.Names, " "))
			}
		}

		switch {
		case len(matches) == 1:
			return strings.Fields(matches[0]), nil
		case len(matches) > 1:
			return nil, fmt.Errorf("%w: %d certificates cover %s: list all names of the one to remove, for example 'orchctl cert rm %s'",
				api.ErrBadRequest, len(matches), strings.Join(names, ", "), matches[0])
		case !exists:
			return nil, fmt.Errorf("%w: there is no certificate for %s: run 'orchctl cert list' to list them",
				api.ErrBadRequest, strings.Join(names, ", "))
		}
	}

	if !exact.Uploaded && v.ACME.Directory != "" &&
		(!strings.HasPrefix(names[0], "*") || v.DNS.Login.Covers(names[0])) {
		for _, s := range v.Services {
			isFirstName := func(h string) bool { return appspec.NormalHost(h) == names[0] }
			if !s.Removing && slices.ContainsFunc(s.Spec.AllHosts(), isFirstName) {
				return nil, fmt.Errorf("%w: service %s has the host %s, so a new certificate would be ordered: remove the name from its hosts, or upload your own certificate",
					api.ErrBadRequest, s.Name, names[0])
			}
		}
	}

	return names, nil
}

func (s *Server) setACME(w http.ResponseWriter, r *http.Request, body api.ACMEAccount) {
	err := s.backend.Upgrader.CheckSupported(r.Context(), fsm.SetACME{By: "x"})
	if err == nil { // before an account is registered
		err = s.view().CheckHTTPSPort()
	}
	var c fsm.SetACME
	var terms string
	if err == nil {
		c, terms, err = s.backend.Certificates.Account(r.Context(), body)
	}
	if err == nil && body.Agree {
		c.By, terms = s.callerName(r), ""
		err = s.commitCommand(r.Context(), idempotent, c)
	}
	reply(w, api.ACMEInfo{Directory: c.ACME.Directory, Mail: c.ACME.Mail, Terms: terms, By: c.By}, err)
}
