package api

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

func TestInvalidContainerOptions(t *testing.T) {
	for keys, want := range map[string]string{
		"hostname: a b":                                 `hostname: expected a host name`,
		"init: maybe":                                   `init: expected true or false, got "maybe"`,
		"shm_size: 256":                                 `shm_size: expected a size between 64k and 1024g, such as 256m, got "256"`,
		"shm_size: NaN":                                 `shm_size: expected a size between 64k and 1024g, such as 256m, got "NaN"`,
		"user: -1":                                      `user: expected a user name`,
		"defaults_level: 12":                            "unknown key",
		"ulimits: {nofiles: 1}":                         "ulimits.nofiles: expected one of core",
		"ulimits: {rtprio: 99}":                         "ulimits.rtprio: expected one of core",
		"ulimits: {nofile: -1}":                         "no unlimited nofile",
		"ulimits: {core: many}":                         `ulimits.core: expected a number or both limits`,
		"ulimits: {core: }":                             "a number or both limits",
		"ulimits: {core: {hard: 5}}":                    "a number or both limits",
		"ulimits: {core: -2}":                           "-1 for no limit",
		"ulimits: {core: {soft: 6, hard: 5}}":           "not above the hard limit",
		"files: [{target: /a, content: a, mode: 384}]":  `files[0].mode: expected an octal mode from 0400 to 0777, such as 0640, got "384"`,
		"files: [{target: /a, content: a, mode: 4755}]": `files[0].mode: expected an octal mode from 0400 to 0777, such as 0640, got "4755"`,
	} {
		_, err := specfile.Parse("web.yaml", []byte("name: web\nimage: web:1\n"+keys))
		if err == nil || !strings.HasPrefix(err.Error(), "web.yaml:3: ") || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want one error in line 3 with %q", keys, err, want)
		}
	}
}

func TestSpecWithTooManyVariablesIsRefused(t *testing.T) {
	var file strings.Builder
	file.WriteString("name: app\nimage: x\nenv:\n")
	for i := range specfile.MaxEntries + 1 {
		fmt.Fprintf(&file, "  V%d: x\n", i)
	}
	const want = "app.yaml:4: env has 10001 entries; at most 10000"
	if _, err := specfile.Parse("app.yaml", []byte(file.String())); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}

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
