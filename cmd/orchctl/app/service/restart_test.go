package service_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestRestartAcceptsYes(t *testing.T) {
	l := clitest.ServeActs(t)
	clitest.MustRun(t, "restart", "acts", "--yes")
	if sv, _ := l.View().Service("acts"); sv.Newest().Restart == "" {
		t.Errorf("newest revision = %+v, want a restart", sv.Newest())
	}
}
