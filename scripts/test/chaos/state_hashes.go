package chaos

import (
	"context"
	"encoding/json"
	"strings"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// compareStates makes the nodes compare their states after the faults, and records a failure.
func (r *caseRun) compareStates() {
	var members []testcluster.Member
	for _, m := range r.Machines {
		members = append(members, memberOn(m))
	}
	index, err := testcluster.CompareStates(r.ctx, members...)
	if err != nil {
		r.record.ComparisonError = err.Error()
		return
	}
	r.logf("%5.1f s  the nodes have equal hashes at index %d", r.elapsedSeconds(), index)
}

func memberOn(m *machines.Machine) testcluster.Member {
	return testcluster.Member{
		Get: func(ctx context.Context, path string, into any) error {
			text, err := m.Exec(ctx, "curl -fsS -m 5 --unix-socket /run/orchd/orchd.sock http://orchd"+path)
			if err != nil {
				return err
			}
			return json.Unmarshal([]byte(text), into)
		},
		Ctl: func(ctx context.Context, args ...string) (string, error) {
			return m.Exec(ctx, "orchctl "+strings.Join(args, " "))
		},
	}
}

func checkComparison(r *Record) (violations []string) {
	if r.ComparisonError == "" {
		return nil
	}
	return []string{r.ComparisonError}
}
