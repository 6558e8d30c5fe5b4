package compose

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// withPort80 returns a site as releases up to 1.0.0 stored it, which gave it port 80 unasked.
func withPort80(site string) string {
	return strings.TrimSuffix(site, "}") + ", x-orch: {private: false}}"
}

func TestPort80IsNeverGivenUnasked(t *testing.T) {
	const site = "a: {image: x, ports: ['8080:3000']}"
	for services, advice := range map[string]string{
		site:                             `add "80:3000" to ports`,
		"a: {image: x, ports: ['3000']}": `add "80:3000" to ports`,
		"a: {image: x, ports: ['80']}":   `add "80:80" to ports`,
		site + "|b: {image: postgres, ports: ['5432:5432']}": `add "80:3000" to ports`,

		site + "|b: {image: x, ports: ['3000']}":                            "",
		"a: {image: x, ports: ['127.0.0.1:3000:3000']}":                     "",
		"adminer: {image: x, ports: ['8080:8080']}":                         "",
		"Mongo_Express: {build: ., image: x, ports: ['8081:8081']}":         "",
		"a: {image: 'mirror.example/dpage/pgadmin4:8', ports: ['5050:80']}": "",
		"a: {image: influxdb, ports: ['8086:8086']}":                        "",
		"a: {image: x, ports: ['5000:5000'], environment: [FLASK_DEBUG=1]}": "",
		"a: {image: x, ports: ['5000:5000'], command: flask run --debug}":   "",
	} {
		p := mustConvertServices(t, Cluster{}, strings.Split(services, "|")...)
		if owner := runningCluster(p, appspec.ComposeLevel).RootOwner; owner != "" {
			t.Errorf("%s: port 80 goes to %q, want it closed", services, owner)
		}

		notes := strings.Join(p.Notes, "\n")
		if !strings.Contains(notes, advice) || strings.Contains(notes, "port 80") != (advice != "") {
			t.Errorf("%s: notes = %q, want the advice %q", services, notes, advice)
		}
	}
}

func TestRunningSiteKeepsPort80(t *testing.T) {
	const site = "a: {image: x, ports: ['8081:80']}"
	for _, c := range []struct{ first, second, want, note string }{
		{site, site, "a=http/80 / 8081:80", `add "80:80"`},
		{"a: {image: x, ports: ['3000']}", "a: {image: x, ports: ['3000']}", "a=http/3000 /", `add "80:3000"`},
		{site, "a: {image: adminer, ports: ['8081:80']}", "a=http/80 / 8081:80", "routes: []"},
		{"a: {image: x, ports: ['80:80']}", site, "a=http/80 / 8081:80", "routes: []"},
		{site, "a: {image: x, ports: ['8081:80'], x-orch: {routes: []}}", "a=http/80 8081:80", ""},
	} {
		stored := mustConvertServices(t, Cluster{}, withPort80(c.first))
		p := mustConvertServices(t, runningCluster(stored, appspec.ComposeLevel), c.second)
		notes := strings.Join(p.Notes, "\n")
		if exposures(p) != c.want || !strings.Contains(notes, c.note) || (notes == "") != (c.note == "") {
			t.Errorf("%+v: got %s, with notes %q", c, exposures(p), notes)
		}

		again := mustConvertServices(t, runningCluster(p, appspec.ComposeLevel), c.second)
		if exposures(again) != c.want {
			t.Errorf("%+v: got %s at the next apply", c, exposures(again))
		}
	}
}

func TestPossibleWebPortAsPlainTCPIsNoted(t *testing.T) {
	for service, want := range map[string][2]bool{ // at the first and the second apply
		"a: {image: ghost, ports: ['8080:2368']}":                                       {true, true},
		"a: {image: x, ports: ['81:7777'], environment: [URL=http://localhost:81]}":     {true, true},
		"a: {image: x, ports: ['7777:7777']}":                                           {true, false},
		"a: {image: ghost, ports: ['8080:2368'], x-orch: {protocol: http, routes: []}}": {},
		"a: {image: ghost, ports: ['8080:2368'], x-orch: {protocol: tcp}}":              {},
		"a: {image: x, ports: ['5432:5432']}":                                           {},
		"a: {image: x, ports: ['8443:8443']}":                                           {},
	} {
		first := mustConvertServices(t, Cluster{}, service)
		for i, p := range []Project{first, mustConvertServices(t, runningCluster(first, appspec.ComposeLevel),
			service)} {
			if strings.Contains(strings.Join(p.Notes, "\n"), "plain TCP") != want[i] {
				t.Errorf("%s: notes of apply %d = %q, want one on TCP: %t", service, i+1, p.Notes, want[i])
			}
		}
	}
}

func TestEmptyDirectoryNoteSaysThatLaterFilesAreNotSent(t *testing.T) {
	wantNotes(t, mustConvertServices(t, Cluster{}, "a: {image: x, volumes: ['./dags:/opt/airflow/dags']}"), "put there later are not sent")
}

func TestProjectWithoutServicesSaysWhy(t *testing.T) {
	for services, want := range map[string]string{
		"{}":                              "the file has no services",
		"a: {image: x, profiles: [test]}": "inactive profiles",
	} {
		if _, err := convertServices(t, Cluster{}, services); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", services, err, want)
		}
	}
}
