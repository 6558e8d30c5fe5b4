package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// setOwnership changes a file beside a Compose file, and creates a directory if nothing has that name.
func setOwnership(t *testing.T, composeFile, name string, owner appspec.Owner, mode fs.FileMode) {
	t.Helper()
	if owner != "" && os.Geteuid() != 0 {
		testutil.Missing(t, "chown needs root")
	}

	file := filepath.Join(filepath.Dir(composeFile), name)
	if err := os.Mkdir(file, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		t.Fatal(err)
	}
	uid, gid := owner.IDs()
	if err := errors.Join(os.Chown(file, uid, gid), os.Chmod(file, mode)); err != nil {
		t.Fatal(err)
	}
}

// projectWithFile returns a Compose file whose service has these keys, with the file a.txt beside it.
func projectWithFile(t *testing.T, keys string, owner appspec.Owner, mode fs.FileMode) string {
	t.Helper()
	file := writeProject(t, localFiles{"a.txt": "text", "compose.yaml": "services: {web: {image: x, " + keys + "}}\n" +
		"secrets: {a: {file: a.txt}}\nconfigs: {a: {file: a.txt}, inline: {content: text}}\n"})
	setOwnership(t, file, "a.txt", owner, mode)
	return file
}

func TestFilesKeepTheirOwnersAndModes(t *testing.T) {
	const mount = "volumes: ['./a.txt:/a:ro']"
	for name, c := range map[string]struct {
		keys  string
		owner appspec.Owner
		mode  fs.FileMode
		want  string // owner, mode and whether it is sealed
	}{
		"public":             {mount, "", 0o644, "0 0644 false"},
		"of another umask":   {mount, "", 0o664, "0 0644 false"},
		"with a user":        {mount + ", user: '70'", "", 0o755, "70 0755 false"},
		"private":            {mount, "", 0o600, " 0600 true"},
		"of another user":    {mount, "33:34", 0o664, "33:34 0664 false"},
		"another user's key": {mount, "33:34", 0o400, "33:34 0400 true"},
		"a group's key":      {mount, ":999", 0o640, "0:999 0640 true"},
		"of another group":   {mount, ":999", 0o664, "0 0644 false"},
		"secret":             {"secrets: [a]", "33:34", 0o600, "33:34 0600 true"},
		"public secret":      {"secrets: [a]", "", 0o644, " 0644 true"},
		"declared mode":      {"secrets: [{source: a, mode: 0440}]", "", 0o644, " 0440 true"},
		"declared owner":     {"secrets: [{source: a, uid: '9', gid: '8', mode: 0400}]", "", 0o644, "9:8 0400 true"},
		"declared uid":       {"configs: [{source: a, uid: '9'}]", "33:34", 0o640, "9:34 0640 true"},
		"inline":             {"configs: [{source: inline, uid: '9'}]", "", 0o600, "9 0444 false"},
		"uid by name":        {"configs: [{source: a, uid: app, mode: 0400}]", "", 0o644, " 0400 true"},
	} {
		t.Run(name, func(t *testing.T) {
			file := projectWithFile(t, c.keys, c.owner, c.mode)
			p := convertFile(t, file, Cluster{})
			f := p.Specs[0].Files[0]
			if got := fmt.Sprintf("%s %s %t", f.Owner, f.Mode, f.Secret); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if again := convertFile(t, file, runningCluster(p, appspec.ComposeLevel)); again.Specs[0].Files[0] != f {
				t.Errorf("converted again, it is %+v, want %+v", again.Specs[0].Files[0], f)
			}

			before := convertFile(t, file, Cluster{Level: fsm.SafeDefaultsLevel - 1}).Specs[0]
			if before.Files[0].Owner != "" || (before.Files[0].Mode != "" && name != "declared mode") {
				t.Errorf("before the upgrade is finished, it is %+v, want no owner and no mode", before.Files[0])
			}
		})
	}
}

func TestOnlyFilesThatNeedItChangeAfterAnUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		owner   appspec.Owner
		mode    fs.FileMode
		size    int64
		changes bool
	}{
		"public":                  {"", 0o644, 4, false},
		"large, public":           {"", 0o644, appspec.MaxFiles + 1, false},
		"private":                 {"", 0o600, 4, true},
		"public, of another user": {"33:34", 0o644, 4, false},
	} {
		if c.owner != "" && os.Geteuid() != 0 {
			continue // chown needs root
		}

		file := projectWithFile(t, "configs: [a], secrets: [a]", c.owner, c.mode)
		text := strings.Repeat("x", int(c.size))
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), "a.txt"), []byte(text), 0); err != nil {
			t.Fatal(err)
		}

		before := convertFile(t, file, Cluster{Level: fsm.SafeDefaultsLevel - 1})
		after := convertFile(t, file, runningCluster(before, appspec.ComposeLevel))
		if changes := !appspec.SameContainers(before.Specs[0], after.Specs[0]); changes != c.changes {
			t.Errorf("%s: the containers change: %t, want %t", name, changes, c.changes)
		}

		awaits := strings.Contains(strings.Join(before.Warnings, "\n"), "not in full effect yet")
		warns := strings.Contains(strings.Join(after.Warnings, "\n"), "now keeps its mode 0600")
		if awaits != c.changes || warns != c.changes {
			t.Errorf("%s: warnings = %q and then %q, want some only for a change", name, before.Warnings, after.Warnings)
		}
	}
}

func TestDeclaredOwnerTakesEffectAfterAnUpgrade(t *testing.T) {
	file := projectWithFile(t, "secrets: [{source: a, uid: '9'}]", "", 0o644)
	before := convertFile(t, file, Cluster{Level: fsm.SafeDefaultsLevel - 1})
	after := convertFile(t, file, runningCluster(before, appspec.ComposeLevel))
	if owner := after.Specs[0].Files[0].Owner; owner != "9" {
		t.Errorf("owner = %q, want 9", owner)
	}
}

func TestSealingAPrivateFileUnsealsNoSecret(t *testing.T) {
	large := strings.Repeat("x", appspec.MaxFiles/3)
	p := readProject(t, writeProject(t, localFiles{"token": large, "a.txt": large[1000:], "compose.yaml": `
services: {web: {image: x, volumes: ['./a.txt:/a:ro'], secrets: [token]}}
secrets: {token: {file: token}}
`}))

	files := p.Specs[0].Files
	if len(files) != 2 || files[0].Mode != "0600" || !files[1].Secret {
		t.Errorf("got %d files and %d bundles, want a private file and a sealed secret", len(files), len(p.Specs[0].Bundles))
	}
	if !strings.Contains(strings.Join(p.Warnings, "\n"), "/a is stored unencrypted") {
		t.Errorf("warnings = %q, want one about /a", p.Warnings)
	}
}

func TestDirectoryPassesItsOwnerToItsVolume(t *testing.T) {
	const web, reader = "web: {image: x, volumes: ['./up:/up']}", ", reader: {image: x, volumes: ['./up:/up:ro']}"
	for name, c := range map[string]struct {
		services string
		owner    appspec.Owner
		mode     fs.FileMode
		want     string
	}{
		"ordinary":           {web, "", 0o755, " "},
		"open to all":        {web, "", 0o777 | fs.ModeSticky, " 1777"},
		"private":            {web, "", 0o700, " 0700"},
		"private and shared": {web + reader, "", 0o700, " "},
		"of another user":    {web + reader, "33:34", 0o750, "33:34 0750"},
		"of a group":         {web, ":50", 0o775 | fs.ModeSetgid, ":50 2775"},
	} {
		t.Run(name, func(t *testing.T) {
			file := writeProject(t, localFiles{"compose.yaml": "services: {" + c.services + "}"})
			setOwnership(t, file, "up", c.owner, c.mode)
			p := convertFile(t, file, Cluster{})
			for _, s := range p.Specs {
				if got := fmt.Sprintf("%s %s", s.Volumes[0].Owner, s.Volumes[0].Mode); got != c.want {
					t.Errorf("%s: got %q, want %q", s.Name, got, c.want)
				}
			}

			before := convertFile(t, file, Cluster{Level: fsm.SafeDefaultsLevel - 1})
			if level, key := fsm.RequiredLevel(fsm.PutService{Spec: before.Specs[0]}); level >= fsm.SafeDefaultsLevel {
				t.Errorf("before the upgrade is finished, %s needs level %d", key, level)
			}

			if err := os.Remove(filepath.Join(filepath.Dir(file), "up")); err != nil {
				t.Fatal(err)
			}
			fresh := convertFile(t, file, runningCluster(p, appspec.ComposeLevel))
			if !reflect.DeepEqual(fresh.Specs[0].Volumes, p.Specs[0].Volumes) {
				t.Errorf("a checkout without the directory has %+v, want %+v", fresh.Specs[0].Volumes, p.Specs[0].Volumes)
			}
		})
	}
}

func TestExistingVolumeIsNotGivenALaterOwner(t *testing.T) {
	file := writeProject(t, localFiles{"compose.yaml": "services: {web: {image: x, volumes: ['./up:/up']}}"})
	running := runningCluster(convertFile(t, file, Cluster{}), appspec.ComposeLevel)
	setOwnership(t, file, "up", "33:34", 0o755)

	p := convertFile(t, file, running)
	if p.Specs[0].Volumes[0].Owner != "" || !strings.Contains(strings.Join(p.Warnings, "\n"), "run chown") {
		t.Errorf("volumes = %+v, warnings = %q; want no owner, and the advice to run chown", p.Specs[0].Volumes, p.Warnings)
	}
}

func TestCopiesKeepOtherOwnersOnceTheUpgradeIsFinished(t *testing.T) {
	file := writeProject(t, localFiles{"site/index.php": "x", "a.ini": "x",
		"compose.yaml": "services: {web: {image: x, volumes: ['./site:/site', './a.ini:/a.ini']}}"})
	setOwnership(t, file, "site", "", 0o755)
	setOwnership(t, file, "a.ini", "", 0o644)
	own := convertFile(t, file, Cluster{}).Specs[0].Bundles

	setOwnership(t, file, "site", "33:34", 0o755)
	setOwnership(t, file, "a.ini", "33:34", 0o644)
	if got := convertFile(t, file, Cluster{}).Specs[0].Bundles; got[0] == own[0] || got[1] == own[1] {
		t.Errorf("with another owner, the bundles are %+v, want others than %+v", got, own)
	}

	before := convertFile(t, file, Cluster{Level: fsm.SafeDefaultsLevel - 1})
	if got := before.Specs[0].Bundles; !reflect.DeepEqual(got, own) {
		t.Errorf("before the upgrade is finished, the bundles are %+v, want %+v", got, own)
	}
	if !strings.Contains(strings.Join(before.Warnings, "\n"), "not in full effect yet") {
		t.Errorf("warnings = %q, want one about the upgrade", before.Warnings)
	}
}

func TestPackingIsReported(t *testing.T) {
	const content = "services: {web: {image: nginx, volumes: ['./site:/site:ro']}}"
	file := writeProject(t, map[string]string{"compose.yaml": content, "site/index.html": "hello"})

	var got []string
	in := Input{Files: []File{{Name: file, Content: []byte(content)}}, ProjectName: "shop"}
	in.OnPack = func(source string) func() {
		got = append(got, filepath.Base(source))
		return func() { got = append(got, "done") }
	}

	_, err := ReadFiles(t.Context(), in, func([]appspec.Spec) Cluster { return Cluster{} })
	if want := []string{"site", "done"}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("reports = %q, %v; want %q", got, err, want)
	}
}
