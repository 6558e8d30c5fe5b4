package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// platform is a package format (deb or rpm) and a Go architecture.
type platform struct{ format, arch string }

// release is the packages of one version.
type release struct {
	version string
	files   map[platform]string
}

var (
	goArch     = map[string]string{"amd64": "amd64", "x86_64": "amd64", "arm64": "arm64", "aarch64": "arm64"}
	packageREs = []*regexp.Regexp{
		regexp.MustCompile(`^orch_(\d[\w.+~]*)_(amd64|arm64)\.(deb)$`),
		regexp.MustCompile(`^orch-(\d[\w.+~]*)-\d+\.(x86_64|aarch64)\.(rpm)$`),
	}
)

// parsePackageName returns an empty version for a file that is not one of orch's packages.
func parsePackageName(name string) (version string, p platform) {
	for _, re := range packageREs {
		if m := re.FindStringSubmatch(name); m != nil {
			return m[1], platform{m[3], goArch[m[2]]}
		}
	}
	return "", p
}

// defaultPackages returns the directory of a downloaded orchctl, or else that of 'make package'.
func defaultPackages() string {
	exe, err := os.Executable()
	if r, _ := findRelease(filepath.Dir(exe)); err == nil && r.version != "" {
		return filepath.Dir(exe)
	}
	return "dist"
}

func findRelease(dir string) (release, error) {
	const advice = "run 'make package' in orch's source, and name its dist directory or copy its files into orchctl's directory"
	r := release{files: map[platform]string{}}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return r, fmt.Errorf("--packages: %w: %s", err, advice)
	}

	for _, entry := range entries {
		version, p := parsePackageName(entry.Name())
		if version == "" {
			continue
		}
		if r.version != "" && r.version != version {
			return r, fmt.Errorf("--packages %q: found the versions %s and %s: keep only one there", dir, r.version, version)
		}
		r.version, r.files[p] = version, filepath.Join(dir, entry.Name())
	}

	if r.version == "" {
		return r, fmt.Errorf("--packages %q: found no .deb or .rpm of orch: %s", dir, advice)
	}
	if strings.HasPrefix(r.version, "0.") {
		return r, fmt.Errorf("--packages %q: orch %s is older than 1.0.0, and does not work with this orchctl: %s",
			dir, r.version, advice)
	}

	return r, nil
}
