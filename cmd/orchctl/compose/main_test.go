package compose

import (
	"testing"

	"orch/scripts/testutil"
)

func TestMain(m *testing.M) {
	testutil.FixPropertyCases()
	m.Run()
}
