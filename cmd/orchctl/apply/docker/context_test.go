package docker

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// orchctl selects the same engine as the docker command.
func TestDockerContextHost(t *testing.T) {
	dir := t.TempDir()
	write := func(file, text string) {
		t.Helper()
		path := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	meta := func(name, host string) {
		write(fmt.Sprintf("contexts/meta/%x/meta.json", sha256.Sum256([]byte(name))), fmt.Sprintf(`{"Name":%q,"Endpoints":{"docker":{"Host":%q}}}`, name, host))
	}
	if host, err := dockerContextHost(dir, ""); host != "" || err != nil {
		t.Errorf("without any configuration: %q, %v", host, err)
	}
	write("config.json", `{"auths":{},"currentContext":"vm"}`)
	meta("vm", "unix:///home/ann/.vm/docker.sock")
	meta("far", "ssh://ann@far.example")
	for name, want := range map[string]string{"": "unix:///home/ann/.vm/docker.sock", "vm": "unix:///home/ann/.vm/docker.sock", "default": ""} {
		if host, err := dockerContextHost(dir, name); host != want || err != nil {
			t.Errorf("context %q is %q, %v; want %q", name, host, err, want)
		}
	}
	for name, want := range map[string]string{"far": "uses SSH", "none": "has no address"} {
		if host, err := dockerContextHost(dir, name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("context %q is %q, %v; want %q", name, host, err, want)
		}
	}
	write("config.json", "{")
	if _, err := dockerContextHost(dir, ""); err == nil || !strings.Contains(err.Error(), "config.json") {
		t.Error(err)
	}
}
