package runner_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The files are inaccessible to other users of the host, and secrets are decrypted for the
// container only.
func TestFilesAreCreatedAndRemovedWithContainer(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "files")
	withTestNode(t, func(h *testNode) {
		h.filesDir = dir
		for _, left := range []string{"acts-1-9-000000", "shop-1-1-000000"} { // left by a daemon that was killed
			if err := os.MkdirAll(filepath.Join(dir, left), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		s := appspec.Spec{Name: "acts", Image: "acts:1", Files: []appspec.File{
			{Target: "/etc/app.conf", Content: "a = 1\n"}, {Target: "/run/key", Content: "sealed:31", Secret: true}, {Target: "/start", Content: "AP8=", Encoding: appspec.Base64, Executable: true},
		}}.WithDefaults()
		h.apply(fsm.PutService{Spec: s})
		h.place(1, "n1", 8000)
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		for i, want := range []string{"a = 1\n", "opened 31", "\x00\xff"} {
			m := spy.last().Mounts[i]
			got, err := os.ReadFile(m.Source)
			if err != nil || string(got) != want || !m.ReadOnly || m.Target != s.Files[i].Target {
				t.Errorf("%+v has %q, %v", m, got, err)
			}
			info, err := os.Stat(m.Source)
			if err != nil || info.Mode().Perm()&0o222 != 0 || (info.Mode().Perm()&0o111 != 0) != s.Files[i].Executable {
				t.Errorf("%+v: %v, %v", m, info.Mode(), err)
			}
		}
		if info, err := os.Stat(filepath.Join(dir, h.containerName(1))); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("container directory = %v, %v; want mode 0700", info, err)
		}
		if list, err := os.ReadDir(dir); err != nil || len(list) != 1 {
			t.Errorf("files directory has %v, %v; want one entry", list, err)
		}

		h.stop()
		h.startWith(spy) // restart the daemon; the container keeps running
		h.advance(soon)
		if _, err := os.Stat(spy.last().Mounts[0].Source); err != nil {
			t.Error(err)
		}
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.apply(fsm.Stop{Row: h.row(1).Row()})
		h.advance(soon)
		if list, err := os.ReadDir(dir); err != nil || len(list) != 0 {
			t.Errorf("files directory has %v, %v; want it empty", list, err)
		}
	})
}

// fakeReveal stands in for decryption with the cluster's key.
func fakeReveal(s appspec.Spec) (appspec.Spec, error) {
	return s.MapSecrets(func(_, _, v string) (string, error) { return "opened " + strings.TrimPrefix(v, "sealed:"), nil })
}
