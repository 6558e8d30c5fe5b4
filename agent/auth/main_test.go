package auth

import (
	"os"
	"testing"

	"orch/scripts/testutil"
)

func TestMain(m *testing.M) { os.Exit(testutil.RunWithLeakCheck(m)) }
