package takeover

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestFindAttached(t *testing.T) {
	app := t.TempDir()
	for _, c := range []struct{ line, cwd, unit, want string }{
		{"/usr/libexec/docker/cli-plugins/docker-compose compose up", app, "shop", "up shop.service"},
		{"/usr/bin/python3 /usr/bin/docker-compose up --build web", app, "ssh", "up "},
		{"docker-compose --no-ansi -f " + app + "/prod.yml up", "/", "shop", "up shop.service"},
		{"docker-compose --project-directory=" + app + " up", "/", "shop", "up shop.service"},
		{"docker-compose -p shop up", "/", "shop", "up shop.service"},
		{"docker-compose logs -f", app, "shop", "logs shop.service"},
		{"docker-compose logs -f", app, "ssh", ""},
		{"docker-compose -p staging up", app, "shop", ""},
		{"docker-compose up", "/", "blog", ""},
		{"docker-compose up --build -d", app, "shop", ""},
		{"docker-compose exec web migrate up", app, "shop", ""},
		{"man docker-compose up", app, "ssh", ""},
	} {
		proc := t.TempDir()
		writeFile(t, proc+"/7/cmdline", strings.ReplaceAll(c.line+" ", " ", "\x00"))
		writeFile(t, proc+"/7/cgroup", "0::/system.slice/"+c.unit+".service\n")
		if err := os.Symlink(c.cwd, proc+"/7/cwd"); err != nil {
			t.Fatal(err)
		}

		got := ""
		for _, process := range findAttached(proc, "shop", app, func(unit string) bool { return unit != "ssh.service" }) {
			got += process.command + " " + process.unit
		}
		if got != c.want {
			t.Errorf("%s in %s: found %q, want %q", c.line, c.cwd, got, c.want)
		}
	}
}

func TestFindBootUnits(t *testing.T) {
	dir := t.TempDir()
	wants := dir + "/multi-user.target.wants/"
	template := "WorkingDirectory=" + dir + "/%i\nExecStart=/usr/bin/docker compose up -d\n"
	writeFile(t, dir+"/shop/compose.yaml", "")
	writeFile(t, wants+"app@shop.service", template)
	writeFile(t, wants+"app@blog.service", template)
	writeFile(t, wants+"other.service", "WorkingDirectory="+dir+"/shop\nExecStart=/usr/bin/sync\n")
	writeFile(t, wants+"shop.service", "ExecStart=docker-compose -f "+dir+"/shop/compose.yaml up -d\n")
	writeFile(t, wants+"wrapped.service",
		"WorkingDirectory="+dir+"/shop\nExecStart=/srv/start.sh\nExecStop=docker compose down\n")

	want := []string{"app@shop.service", "shop.service", "wrapped.service"}
	if got := findBootUnits(dir, dir+"/shop", ""); !slices.Equal(got, want) {
		t.Errorf("units = %q, want %q", got, want)
	}
}
