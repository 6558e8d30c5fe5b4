package api

import "context"

// LastWords implements the released Node interface, through which the tests build their servers.
func (n *fakeNode) LastWords(_ context.Context, q LogQuery) ([]CrashLog, error) {
	return []CrashLog{{Service: q.Service, Number: q.Number, How: "exit code 3"}}, nil
}
