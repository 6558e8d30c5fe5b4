package plan

import (
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm/appspec"
)

// shop lets the tests of this package add their own steps to shoptest.Shop.
type shop struct{ shoptest.Shop }

func newShop(t *testing.T, specs ...appspec.Spec) shop {
	t.Helper()
	return shop{shoptest.New(t, specs...)}
}
