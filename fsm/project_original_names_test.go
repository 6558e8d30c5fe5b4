package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

var sampleOriginals = []OriginalName{
	{OriginalProject, "shop", "Shop", "", true}, {OriginalVolume, "app-data", "app_data", "data", false},
}

func originalNameSamples() map[string]Command {
	return map[string]Command{
		"182-define-names-level-23":    DefineNames{Project: "shop", Originals: sampleOriginals},
		"243-restore-project-level-23": RestoreProject{Project: Project{Name: "shop", OriginalNames: sampleOriginals}},
	}
}

func originalNameSnapshot() *State {
	return &State{Level: SafeDefaultsLevel, Applied: 9, Projects: []Project{{Name: "shop", OriginalNames: sampleOriginals}}}
}

func TestOriginalNamesAreReplacedAndBounded(t *testing.T) {
	s := mustApply(t, projectCluster(t), SetLevel{Level: SafeDefaultsLevel, Seen: 1 << 20})
	record := func(records ...OriginalName) []OriginalName {
		s = mustApply(t, s, DefineNames{Project: "shop", Originals: records})
		p, _ := s.Project("shop")
		return p.OriginalNames
	}

	record(sampleOriginals...)
	merged := []OriginalName{{OriginalVolume, "app-data", "App.Data", "", false}, {OriginalVolume, "app-data", "app-data", "", false}}
	if got, want := record(merged...), slices.Concat(sampleOriginals[:1], merged); !slices.Equal(got, want) {
		t.Errorf("records = %v, want %v", got, want)
	}

	var many []OriginalName
	for i := range maxOriginalNames {
		many = append(many, OriginalName{OriginalService, fmt.Sprint("s", i), fmt.Sprint("S", i), "", false})
	}
	record(many[:MaxProjectNames]...)
	if got := record(many[MaxProjectNames:]...); !slices.Equal(got, slices.Concat(sampleOriginals[:1], many[1:])) {
		t.Errorf("%d records begin with %v, want the project's and the newest others", len(got), got[:2])
	}

	tooLong := OriginalName{OriginalProject, "shop", strings.Repeat("x", MaxOriginalLength+1), "", false}
	if err := applyError(s, DefineNames{Project: "shop", Originals: []OriginalName{tooLong}}); !errors.Is(err, ErrOutOfRange) {
		t.Errorf("a long original: error = %v, want %v", err, ErrOutOfRange)
	}
}
