package main

import (
	"testing"

	"orch/fsm"
)

func TestLogsOfUnknownContainerFail(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data")
	c.start("db", 1, "n2")
	wantOutput(t, "logs db --number 1", "db/1")
	wantRejected(t, "logs db --number 7", "no container 7", "orchctl ps db")
}
