package api

import (
	"bytes"
	"encoding/json"
	"fmt"

	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// validSpec normalizes and validates a submitted spec. It checks the size first, because a body can be much larger
// than a spec, and validation compares the entries of lists with each other.
func validSpec(spec appspec.Spec) (appspec.Spec, error) {
	if err := CheckSubmittedSize(spec); err != nil {
		return spec, err
	}
	spec = specfile.Normalize(spec)
	return spec, specfile.Validate(spec)
}

// CheckSubmittedSize refuses a spec that would not fit into the log.
func CheckSubmittedSize(spec appspec.Spec) error {
	spec.Separated.Services = nil // an isolated project stores only one of these
	return CheckServiceSize(fsm.PutService{Spec: spec})
}

// specList has an entry for each service. It is counted before it is decoded, because even an empty spec takes
// a kilobyte of memory.
type specList[T any] []T

func (l *specList[T]) UnmarshalJSON(data []byte) error {
	var entries []struct{}
	if err := json.Unmarshal(data, &entries); err != nil {
		return err
	}
	if len(entries) > fsm.MaxServiceAddress {
		return fmt.Errorf("%w: the request has %d services: a cluster can have at most %d",
			fsm.ErrLimit, len(entries), fsm.MaxServiceAddress)
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode((*[]T)(l))
}

// distinct drops repeated names, each of which would cost another pass over the state.
func distinct(names []string) (kept []string) {
	seen := map[string]bool{}
	for _, name := range names {
		if !seen[name] {
			seen[name] = true
			kept = append(kept, name)
		}
	}
	return kept
}
