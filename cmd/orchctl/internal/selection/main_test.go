package selection

import (
	"testing"

	"go.uber.org/goleak"

	"orch/scripts/testutil"
)

func TestMain(m *testing.M) {
	testutil.FixPropertyCases()
	goleak.VerifyTestMain(m)
}
