package process

import (
	"os"
	"testing"

	"orch/scripts/testkit/enginetest"
)

func TestMain(m *testing.M) { os.Exit(enginetest.Main(m, nil)) }
