package setup

import (
	"bytes"
	"compress/bzip2"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
)

const (
	// resticVersion is the release for machines whose distribution has no usable restic.
	resticVersion = "0.18.1"
	// resticPath comes before a distribution's restic in systemd's PATH.
	resticPath       = "/usr/local/bin/restic"
	maxResticArchive = 64 << 20

	// installResticScript writes standard input, whose SHA-256 is $1, to resticPath.
	installResticScript = `set -e; file=` + resticPath + `; trap 'rm -f $file.new' EXIT; cat >$file.new
		echo "$1  $file.new" | sha256sum --check --quiet >&2; chmod 755 $file.new; sync $file.new; mv $file.new $file`
)

var (
	resticURL    = "https://github.com/restic/restic/releases/download/v" + resticVersion
	resticSHA256 = map[string]string{
		"amd64": "680838f19d67151adba227e1570cdd8af12c19cf1735783ed1ba928bc41f363d",
		"arm64": "87f53fddde38764095e9c058a3b31834052c37e5826d2acf34e18923c006bd45",
	}
)

func isUsableRestic(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && (major > 0 || minor >= 14)
}

func checksum(content []byte) string { return fmt.Sprintf("%x", sha256.Sum256(content)) }

func resticArchive(dir, arch string) string {
	return filepath.Join(dir, "restic_"+resticVersion+"_linux_"+arch+".bz2")
}

// fetchRestic returns restic's binary, from its release archive in dir or else from the internet.
func fetchRestic(ctx context.Context, dir, arch string) ([]byte, error) {
	path := resticArchive(dir, arch)
	name := filepath.Base(path)
	url := resticURL + "/" + name
	archive, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		archive, err = downloadArchive(ctx, url)
	}
	if err == nil && checksum(archive) != resticSHA256[arch] {
		err = fmt.Errorf("its SHA-256 is %s, expected %s", checksum(archive), resticSHA256[arch])
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not available (%w): run 'curl -fLo %q %s' on this computer, or copy that file here", name, err, path, url)
	}
	return io.ReadAll(bzip2.NewReader(bytes.NewReader(archive)))
}

func downloadArchive(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := (&http.Client{Timeout: scriptTimeout}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("HTTP status %d", resp.StatusCode)
	}
	return io.ReadAll(io.LimitReader(resp.Body, maxResticArchive))
}
