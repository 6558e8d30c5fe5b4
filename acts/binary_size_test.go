package acts

import (
	"os"
	"os/exec"
	"testing"

	"orch/scripts/testkit/testutil"
)

// maxImageSize is the size limit of the container image in bytes. The image is FROM scratch and
// contains only the binary.
const maxImageSize = 25 << 20

// TestImageIsSmall builds the binary as it is built for the image.
func TestImageIsSmall(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("make"); err != nil {
		testutil.Missing(t, "make is missing: apt install make")
	}

	dir := t.TempDir() // bin may belong to another user
	cmd := exec.Command("make", "-s", "-C", "..", "OUT="+dir, "BINARIES="+dir+"/acts", "build")
	cmd.Env = testutil.StaticBuildEnv()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make bin/acts: %v\n%s", err, out)
	}

	info, err := os.Stat(dir + "/acts")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%.1f MiB", float64(info.Size())/(1<<20))
	if info.Size() >= maxImageSize {
		t.Errorf("bin/acts has %d bytes; the image must stay below %d: look for a new dependency, or for one that calls reflect's methods by name", info.Size(), maxImageSize)
	}
}
