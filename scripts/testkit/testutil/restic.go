package testutil

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// ResticPassword opens the repositories of ResticRepository.
const ResticPassword = "a password"

// The files of `restic init`, with the key encrypted again under the weakest parameters of scrypt.
const (
	resticKey = `{"kdf":"scrypt","N":2,"r":1,"p":1,"salt":"hj1KGeocsT6PTL0bb1lyi2jwwPm94s+7z3xe/h8Lo8r5A+XGRNBueDI/OrnSfC64MmJNTn6+m2jkfD` +
		`+uEO6FGw==","data":"SkM+j6y2gdzRN37qJiehp7qjZjTC7WZX+kOtgVP9tH8Ld/31S9ck4zrOt7bXqgVrS+8s5nGx/P8ajfEVx+UU5pdEw4cVw8v2zznw` +
		`VBz0OG3h4p1kn+RJas0KuKGKpdTt6Vzd9Mh5w36jCsw1QBITspc92QK872HCbwI3Y9wlGwDkyqyrQ/yYbn+eP8bgKgA0hW29EtiKckTitg9oCv2FCQ=="}`
	resticConfig = "02MxubC/Cm2rHiBu23dDkF8SoeK8vjBh1pjRVmmVatRxoCuvZniZaC4uH98jADKyyWOcAu1yOUC/9FfAbAxy5s6+7GNpoeAOGtCaRrC6kGgR5/0AiHvOSR+/" +
		"Rgt0Qx15t/i0tFFPjjbaOGsiXf4TcBcnfQHJRKGnK3apB+R1Wq6vNO+AXRem5TMDY2gFXCpXdoEj2yDMc4v81gw="
)

// ResticRepository writes an empty restic repository to dir and returns dir, or skips the test if
// restic is not installed. Opening it costs nothing, whereas each run of restic on a repository
// from `restic init` spends half a second of CPU time on the password.
func ResticRepository(t testing.TB, dir string) string {
	t.Helper()
	SlowTier(t)
	if _, err := exec.LookPath("restic"); err != nil {
		Missing(t, "needs restic: apt install restic")
	}
	config, err := base64.StdEncoding.DecodeString(resticConfig)
	for _, name := range []string{"data", "index", "keys", "locks", "snapshots"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	keyFile := fmt.Sprintf("keys/%x", sha256.Sum256([]byte(resticKey)))
	err = errors.Join(err, os.WriteFile(filepath.Join(dir, "config"), config, 0o600), os.WriteFile(filepath.Join(dir, keyFile), []byte(resticKey), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}
