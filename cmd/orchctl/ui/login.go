package ui

import (
	"fmt"
	"net/http"
	"os"

	"github.com/prometheus/procfs"
)

const newLinkAdvice = "press Enter in the terminal where 'orchctl ui' runs to get a new link"

// link is a login link that has not been used yet.
type link struct {
	restricted bool
	uid        int // the only local user who may use a restricted link
}

// NewLink returns a URL that logs in one browser.
func (s *Server) NewLink() string { return s.issueLink(link{}) }

// NewOwnerLink is like NewLink, but works only for a process of the user who runs the server. It may
// be passed as an argument, which other users can read.
func (s *Server) NewOwnerLink() string { return s.issueLink(link{restricted: true, uid: os.Geteuid()}) }

func (s *Server) issueLink(l link) string {
	return fmt.Sprintf("http://%s/#login=%s", s.listener.Addr(), s.links.add(l))
}

// login exchanges the secret of a link for the token. A cookie would not do, because browsers send
// cookies to every port of a host.
func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Secret string `json:"secret"`
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}
	switch l, ok := s.links.take(body.Secret); {
	case !ok:
		writeError(w, errorf("unauthorized", "this link has been used or has expired: %s", newLinkAdvice))
	case l.restricted && !ownsConnection(l.uid, r.RemoteAddr, s.listener.Addr().String()):
		writeError(w, errorf("unauthorized", "this browser does not run as the same user as orchctl: %s", newLinkAdvice))
	default:
		writeJSON(w, http.StatusOK, map[string]string{"token": s.token})
	}
}

// ownsConnection reports whether a local user has the client's end of a TCP connection.
func ownsConnection(uid int, client, server string) bool {
	const established = 1 // a closed socket is listed as root's
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	//lint:ignore SA1019 netlink is faster, but needs a kernel module, and this runs once for each login
	sockets, _ := proc.NetTCP() // without the list, no user is accepted
	for _, s := range sockets {
		if fmt.Sprintf("%s:%d", s.LocalAddr, s.LocalPort) == client && fmt.Sprintf("%s:%d", s.RemAddr, s.RemPort) == server {
			return s.St == established && s.UID == uint64(uid)
		}
	}
	return false
}

// requireToken serves only a page that has logged in, and keeps the monitor polling meanwhile.
func (s *Server) requireToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !sameSecret(r.Header.Get("Authorization"), "Bearer "+s.token) {
			writeError(w, errorf("unauthorized", "not logged in: %s", newLinkAdvice))
			return
		}
		defer s.monitor.keepActive()()
		next.ServeHTTP(w, r)
	})
}
