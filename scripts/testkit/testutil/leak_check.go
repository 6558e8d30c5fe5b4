package testutil

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// RunWithLeakCheck runs the tests of a package that uses memberlist and fails if goroutines leak. A
// memberlist probe can outlive Shutdown by the probe interval times the health score, 2.4 s, which
// is longer than goleak waits.
func RunWithLeakCheck(m *testing.M) (code int) {
	if code = m.Run(); code == 0 {
		err := goleak.Find()
		for tries := 0; err != nil && tries < 10; tries++ {
			err = goleak.Find()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "leaked goroutines:", err)
			code = 1
		}
	}
	return code
}
