package runner

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestWriteFileLeavesOwnershipToEngine(t *testing.T) {
	for name, tc := range map[string]struct {
		user string
		file appspec.File
		want []OwnedFile
	}{
		"plain":                {"", appspec.File{}, nil},
		"secret":               {"", appspec.File{Secret: true}, []OwnedFile{{Mode: 0o400, UnlessRoot: true}}},
		"secret, of root":      {"0:0", appspec.File{Secret: true}, nil},
		"user by name":         {"app", appspec.File{Executable: true}, []OwnedFile{{Mode: 0o500, UnlessRoot: true}}},
		"mode":                 {"", appspec.File{Mode: "0640", Executable: true}, []OwnedFile{{Mode: 0o640}}},
		"mode, user by number": {"1000:1000", appspec.File{Mode: "0440"}, []OwnedFile{{Mode: 0o440}}},
	} {
		spec, path := Spec{User: tc.user}, filepath.Join(t.TempDir(), "0")
		tc.file.Content = "text"
		for i := range tc.want {
			tc.want[i].Path = path
		}
		if err := writeFile(&spec, path, tc.file, time.Time{}); err != nil || !reflect.DeepEqual(spec.OwnedFiles, tc.want) {
			t.Errorf("%s: owned files = %+v, %v; want %+v", name, spec.OwnedFiles, err, tc.want)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != "text" {
			t.Errorf("%s: the file has %q, %v; want its content", name, got, err)
		}
	}
}
