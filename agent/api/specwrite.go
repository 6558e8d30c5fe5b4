package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"orch/fsm"
)

// Marshal returns a file that Parse reads back as the same spec. Default values are omitted.
func WriteSpec(spec fsm.Spec) ([]byte, error) {
	spec.DefaultsLevel = 0 // set by the cluster that the file is applied to
	var root yaml.Node
	if err := root.Encode(spec); err != nil {
		return nil, err
	}
	if spec.Uncounted != nil && len(spec.Uncounted) == 0 { // empty differs from omitted
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "uncounted"}, &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle})
	}
	text := func() []byte {
		var b bytes.Buffer
		e := yaml.NewEncoder(&b)
		e.SetIndent(2)
		if e.Encode(&root) != nil || e.Close() != nil {
			return nil // never parses as the same spec
		}
		return b.Bytes()
	}
	want, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}
	same := func() bool {
		back, err := ParseSpecs("", text())
		if err != nil || len(back) != 1 {
			return false
		}
		if back[0].Source.DefaultScale && slices.ContainsFunc(spec.Volumes, lacksScope) {
			return false // without scale.max, the file would ask for one container
		}
		got, err := json.Marshal(back[0])
		return err == nil && bytes.Equal(got, want)
	}
	if !same() {
		return nil, fmt.Errorf("cannot write the spec of %s as a YAML file that this release can read: use JSON output instead", spec.Name)
	}
	removeDefaults(&root, same)
	return text(), nil
}

// removeDefaults removes every key without which the document still means the same. It tries a
// whole block first, and then the keys in it.
func removeDefaults(n *yaml.Node, same func() bool) {
	for i := 0; i < len(n.Content); {
		all, value := n.Content, n.Content[i+1]
		n.Content = append(append([]*yaml.Node{}, all[:i]...), all[i+2:]...)
		if same() {
			continue
		}
		n.Content = all
		switch all[i].Value {
		case "health", "scale", "resources", "rollout": // other blocks have no defaults
			removeDefaults(value, same)
		}
		i += 2
	}
}

// getSpec serves the spec of a service as it was applied. Sealed values stay sealed.
func (s *Server) getSpec(w http.ResponseWriter, r *http.Request) {
	sv, err := s.lookupService(r)
	revision, nerr := queryInt(r, "revision")
	if err = errors.Join(err, nerr); err != nil {
		writeError(w, err)
		return
	}
	if revision == 0 {
		sv.Spec.DefaultsLevel = 0 // not a key of spec files
		writeJSON(w, http.StatusOK, sv.Spec)
		return
	}
	for _, v := range sv.Revisions {
		if v.Number == uint64(revision) {
			v.Spec.DefaultsLevel = 0
			writeJSON(w, http.StatusOK, v.Spec)
			return
		}
	}
	writeError(w, fmt.Errorf("%w: service %s has no revision %d; run 'orchctl history %s' to list its revisions", ErrBad, sv.Name, revision, sv.Name))
}

// Spec returns the spec of one revision of a service; 0 selects the newest.
func (c *Client) Spec(ctx context.Context, service string, revision uint64) (s fsm.Spec, err error) {
	path := "/v1/services/" + url.PathEscape(service)
	if revision != 0 {
		path += "?revision=" + strconv.FormatUint(revision, 10)
	}
	return s, c.call(ctx, http.MethodGet, path, nil, &s)
}
