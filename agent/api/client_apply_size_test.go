package api

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestPlanOfThousandsOfVolumesBlamesTheSize(t *testing.T) {
	spec := appspec.Spec{Name: "web", Image: "web"}
	var names []string
	for i := range 9000 {
		names = append(names, fmt.Sprint("volume-", i))
		spec.Volumes = append(spec.Volumes, appspec.Volume{Name: names[i], Target: "/" + names[i]})
	}

	client := NewClient(t.TempDir()+"/no-node", nil)
	defer client.Close()
	_, err := client.Plan(t.Context(), spec, ApplyOptions{OwnVolumes: strings.Join(names, ",")})
	if !errors.Is(err, ErrTooLarge) {
		t.Errorf("error = %v, want ErrTooLarge without a request", err)
	}
}
