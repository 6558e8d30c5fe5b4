package compose

import (
	"strings"
	"testing"
)

func TestJobsInExtension(t *testing.T) {
	const file = `name: shop
services:
  web:
    image: shop:1
    x-orch:
      jobs:
        backup:
          command: [backup, --all]
          timezone: Europe/Berlin
          schedule: "30 2 * * *"
`
	p, err := Read(t.Context(), "compose.yaml", []byte(file), nil)
	if err != nil || p.Specs[0].Jobs["backup"].ScheduleKey() != "30 2 * * * Europe/Berlin" {
		t.Fatalf("project = %+v, %v, want the job", p, err)
	}
	_, err = Read(t.Context(), "compose.yaml", []byte(strings.Replace(file, "30 2 * *", "0 0 30 2", 1)), nil)
	if err == nil || !strings.Contains(err.Error(), "compose.yaml:10:") || !strings.Contains(err.Error(), `"0 0 30 2 *"`) {
		t.Errorf("error = %v, want the line and the value of the schedule", err)
	}
}
