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

// WriteSpec writes a spec as a file that ParseSpecs reads as the same one, without what is the
// default anyway.
func WriteSpec(spec fsm.Spec) ([]byte, error) {
	spec.DefaultsLevel = 0 // the cluster that the file is applied to decides it
	var root yaml.Node
	if err := root.Encode(spec); err != nil {
		return nil, err
	}
	if spec.Uncounted != nil && len(spec.Uncounted) == 0 { // which is not the same as none written
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "uncounted"}, &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle})
	}
	text := func() []byte {
		var b bytes.Buffer
		e := yaml.NewEncoder(&b)
		e.SetIndent(2)
		if e.Encode(&root) != nil || e.Close() != nil {
			return nil // nothing reads that as the same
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
		if back[0].Source.DefaultScale && slices.ContainsFunc(spec.Volumes, undeclared) {
			return false // without scale.max, the file would ask for one container
		}
		got, err := json.Marshal(back[0])
		return err == nil && bytes.Equal(got, want)
	}
	if !same() {
		return nil, fmt.Errorf("the spec of %s can not be written as a file that this release reads: take it as JSON", spec.Name)
	}
	trim(&root, same)
	return text(), nil
}

// trim takes out every key without which the document still means the same: a whole block, or else
// what is in it.
func trim(n *yaml.Node, same func() bool) {
	for i := 0; i < len(n.Content); {
		all, value := n.Content, n.Content[i+1]
		n.Content = append(append([]*yaml.Node{}, all[:i]...), all[i+2:]...)
		if same() {
			continue
		}
		n.Content = all
		switch all[i].Value {
		case "health", "scale", "resources", "rollout": // in other blocks nothing is a default
			trim(value, same)
		}
		i += 2
	}
}

// specOf answers the spec of a service as it was applied; sealed values stay sealed.
func (s *Server) specOf(w http.ResponseWriter, r *http.Request) {
	sv, err := s.service(r)
	revision, nerr := number(r, "revision")
	if err = errors.Join(err, nerr); err != nil {
		fail(w, err)
		return
	}
	if revision == 0 {
		sv.Spec.DefaultsLevel = 0 // it is no key of a file
		answer(w, http.StatusOK, sv.Spec)
		return
	}
	for _, v := range sv.Revisions {
		if v.Number == uint64(revision) {
			v.Spec.DefaultsLevel = 0
			answer(w, http.StatusOK, v.Spec)
			return
		}
	}
	fail(w, fmt.Errorf("%w: service %s has no revision %d any more; 'orchctl history %s' lists them", ErrBad, sv.Name, revision, sv.Name))
}

// Spec returns the spec of a service as a revision has it; 0 is the newest.
func (c *Client) Spec(ctx context.Context, service string, revision uint64) (s fsm.Spec, err error) {
	path := "/v1/services/" + url.PathEscape(service)
	if revision != 0 {
		path += "?revision=" + strconv.FormatUint(revision, 10)
	}
	return s, c.call(ctx, http.MethodGet, path, nil, &s)
}
