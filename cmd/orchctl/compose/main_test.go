package compose

import (
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) {
	testutil.FixPropertyCases()
	m.Run()
}
