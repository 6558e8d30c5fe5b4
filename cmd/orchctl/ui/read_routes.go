package ui

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
)

// bodyFormat writes a node's response for the page.
type bodyFormat func(w http.ResponseWriter, body []byte)

// readRoutes are the only API routes that the page can call directly. The read role may use all of
// them, so none returns a secret, even to an admin.
var readRoutes = map[string]bodyFormat{
	"/v1/backup":                      asJSON,
	"/v1/certificates":                asJSON,
	"/v1/clients":                     asJSON,
	"/v1/env":                         asJSON,
	"/v1/events":                      linesAsArray,
	"/v1/jobs":                        asJSON,
	"/v1/last-words":                  asJSON,
	"/v1/previews":                    asJSON,
	"/v1/projects":                    asJSON,
	"/v1/projects/{name}/deployments": asJSON,
	"/v1/requests":                    asJSON,
	"/v1/restores":                    asJSON,
	"/v1/services/{name}/revisions":   asRevisions,
	"/v1/stats":                       asJSON,
	"/v1/stats/history":               asJSON,
	"/v1/volumes":                     asJSON,
	"/v1/volumes/{key}/backup":        asJSON,
	"/v1/volumes/{key}/backups":       asJSON,
	"/v1/volumes/{key}/verify":        asJSON,

	"/v1/services/{name}/jobs/{job}/runs/{run}/logs": asText,
}

func asJSON(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Write(body)
}

func asText(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Write(body)
}

func linesAsArray(w http.ResponseWriter, body []byte) {
	asJSON(w, fmt.Appendf(nil, "[%s]", bytes.ReplaceAll(bytes.TrimSpace(body), []byte("\n"), []byte(","))))
}

func (s *Server) forwardRead(write bodyFormat) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.EscapedPath(), "/api")
		query := r.URL.Query()
		query.Del("follow")
		ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Timeout)
		defer cancel()
		var body []byte
		err := s.monitor.read(ctx, func(ctx context.Context, s state) (err error) {
			body, err = s.node.client.Get(ctx, path+"?"+query.Encode())
			return err
		})
		if err != nil {
			writeError(w, err)
			return
		}
		write(w, body)
	}
}

// serveRead responds with what read has made of a node's responses.
func serveRead[T any](s *Server, read func(context.Context, state, *http.Request) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), s.cfg.Timeout)
		defer cancel()
		var body T
		err := s.monitor.read(ctx, func(ctx context.Context, s state) (err error) {
			body, err = read(ctx, s, r)
			return err
		})
		if err != nil {
			writeError(w, err)
			return
		}
		writeJSON(w, http.StatusOK, body)
	}
}
