package datadir

import (
	"os"
	"testing"

	"orch/scripts/local"
)

func TestMain(m *testing.M) { os.Exit(local.RunWithLeakCheck(m)) }
