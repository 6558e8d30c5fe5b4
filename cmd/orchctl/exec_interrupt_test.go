package main

import (
	"context"
	"io"
	"testing"
)

func TestInterruptedExecDoesNotBlameTheNode(t *testing.T) {
	serveActs(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	err := run(ctx, []string{"exec", "acts", "--", "psql"}, io.Discard, io.Discard)
	if want := "interrupted before psql had finished"; err == nil || err.Error() != want {
		t.Errorf("error = %v, want %q", err, want)
	}
}
