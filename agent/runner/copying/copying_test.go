package copying

import (
	"errors"
	"io"
	"strings"
	"testing"

	"orch/agent/api"
)

func TestProcessEngineRefusesCopies(t *testing.T) {
	s := Service{Self: "n1"}
	req := api.FilesRequest{Service: "web", Number: 1, Node: "n1", Path: "/a"}

	_, uploadErr := s.CopyTo(t.Context(), req, strings.NewReader(""))
	for _, err := range []error{uploadErr, s.CopyFrom(t.Context(), req, io.Discard)} {
		if !errors.Is(err, api.ErrBadRequest) || !strings.Contains(err.Error(), "n1 runs plain processes") {
			t.Errorf("error = %v, want a refusal that names the engine", err)
		}
	}
}
