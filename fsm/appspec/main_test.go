package appspec

import (
	"flag"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestMain(m *testing.M) {
	flag.Parse()
	testutil.FixPropertyCases()
	m.Run()
}
