package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"

	"orch/agent/api"
	"orch/fsm"
)

var dnsRoutes = []route{
	{"GET /v1/dns", (*Server).dnsStatus, admin, denied, read("dns status")},
	{"POST /v1/dns", (*Server).dnsLogin, admin, denied, action("dns login")},
	{"DELETE /v1/dns", (*Server).dnsLogout, admin, denied, action("dns logout")},
	{"POST /v1/nodes/{id}/addresses", (*Server).assignAddresses, admin, denied, action("dns address", "addresses")},
	nodeRoute("GET /v1/node/addresses", (*Server).nodeAddresses),
}

// DNSProvider connects the cluster to a hosted DNS service.
type DNSProvider interface {
	// Login verifies a token and seals it.
	Login(ctx context.Context, r api.DNSLoginRequest) (fsm.DNSLogin, error)
	// Addresses returns the IP addresses of this node.
	Addresses() ([]string, error)
}

// maxAssignedAddresses limits the addresses that a user can assign to a node.
const maxAssignedAddresses = 16

func (s *Server) dnsLogout(w http.ResponseWriter, r *http.Request) {
	s.proposeAndReply(w, r, fsm.SetDNSLogin{Force: r.URL.Query().Get("force") == "true", By: s.callerName(r)})
}

func (s *Server) nodeAddresses(w http.ResponseWriter, _ *http.Request) {
	if s.backend.DNS == nil {
		writeError(w, errNoDNSProvider)
		return
	}
	addrs, err := s.backend.DNS.Addresses()
	reply(w, addrs, err)
}

var errNoDNSProvider = fmt.Errorf("%w: this server supports no DNS provider", api.ErrBadRequest)

func (s *Server) dnsStatus(w http.ResponseWriter, _ *http.Request) {
	v := s.view()
	d := v.DNS
	out := api.DNSStatus{Provider: d.Login.Provider, Checked: d.Checked, Problem: d.Problem, Records: d.Records, Assigned: d.Owners}
	for _, z := range d.Login.Zones {
		out.Zones = append(out.Zones, z.Name)
	}
	for _, n := range v.Nodes {
		if d.Checked && n.Status != fsm.NodeLeft && !slices.ContainsFunc(d.Records, func(r fsm.DNSRecord) bool { return r.Node == n.ID }) {
			out.Unlisted = append(out.Unlisted, n.ID)
		}
	}
	writeJSON(w, http.StatusOK, out)
}

func (s *Server) dnsLogin(w http.ResponseWriter, r *http.Request) {
	var body api.DNSLoginRequest
	c, err := fsm.SetDNSLogin{By: s.callerName(r)}, readJSON(w, r, &body)
	switch {
	case err != nil:
	case s.backend.DNS == nil:
		err = errNoDNSProvider
	case s.view().ClusterID == "":
		err = fmt.Errorf("%w: run 'orchctl init', or 'orchctl join'", api.ErrNotMember)
	default: // before the provider is contacted
		err = s.backend.Upgrader.CheckSupported(r.Context(), c)
	}
	if err != nil {
		writeError(w, err)
		return
	}

	if c.Login, err = s.backend.DNS.Login(r.Context(), body); err != nil {
		writeError(w, fmt.Errorf("%w: the token was not stored: %w", api.ErrBadRequest, err))
		return
	}
	if err := checkZonesCanChange(s.view(), c.Login); err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, c)
}

// checkZonesCanChange refuses a login whose new zones the cluster would ignore.
func checkZonesCanChange(v *fsm.State, login fsm.DNSLogin) error {
	stored := v.DNS.Login
	if v.AtLevel() >= fsm.SafeDefaultsLevel || login.Token != stored.Token || login.HasZonesOf(stored) {
		return nil
	}
	return fmt.Errorf("%w: the zones of the stored token cannot change at state level %d: "+
		"run 'orchctl upgrade --finish' or 'orchctl dns logout', and log in again", api.ErrBadRequest, v.AtLevel())
}

func (s *Server) assignAddresses(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Addrs []string `json:"addresses"`
	}
	err := readJSON(w, r, &body)
	for i, text := range body.Addrs {
		ip := net.ParseIP(text)
		body.Addrs[i] = ip.String()
		if ip == nil || ip.IsUnspecified() || i >= maxAssignedAddresses {
			err = fmt.Errorf("%w: address %q: expected up to %d IP addresses, such as 203.0.113.7", api.ErrBadRequest, text, maxAssignedAddresses)
		}
	}
	if err != nil {
		writeError(w, err)
		return
	}
	s.proposeAndReply(w, r, fsm.SetDNSAddresses{Node: r.PathValue("id"), Addrs: body.Addrs, By: s.callerName(r)})
}
