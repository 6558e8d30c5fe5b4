package cluster

import (
	"os"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) { os.Exit(testutil.RunWithLeakCheck(m)) }
