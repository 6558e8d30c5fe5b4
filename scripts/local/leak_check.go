package local

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"
)

// Ended runs the tests of a package that uses memberlist, and fails where goroutines are left. A
// probe of memberlist outlives its Shutdown by up to the probe interval times its health score,
// 2.4 s: longer than goleak waits by itself.
func Ended(m *testing.M) (code int) {
	if code = m.Run(); code == 0 {
		err := goleak.Find()
		for tries := 0; err != nil && tries < 10; tries++ {
			err = goleak.Find()
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "goroutines are left:", err)
			code = 1
		}
	}
	return code
}
