package compose

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestWhoGetsPort80Unasked(t *testing.T) {
	const site = "a: {image: x, ports: ['8080:8080']}"
	for services, want := range map[string]string{
		site:                                     "a",
		"a: {image: badminton, ports: ['3000']}": "a",
		site + "|b: {image: postgres, ports: ['5432:5432']}":                                "a",
		site + "|b: {image: minio/minio, ports: ['9000:9000']}":                             "a",
		site + "|b: {image: x, expose: [3000]}":                                             "a",
		site + "|b: {image: x, ports: ['127.0.0.1:3000:3000']}":                             "",
		site + "|b: {image: x, ports: ['3000']}":                                            "",
		site + "|b: {image: ghost, ports: ['2368:2368']}":                                   "",
		site + "|b: {image: x, ports: ['443:443']}":                                         "",
		site + "|b: {image: x, ports: ['81:7777'], environment: [URL=http://localhost:81]}": "",
		site + "|b: {image: x, x-orch: {hosts: [b.example]}}":                               "",
		"adminer: {image: x, ports: ['8080:8080']}":                                         "",
		"Mongo_Express: {build: ., image: x, ports: ['8081:8081']}":                         "",
		"a: {image: 'mirror.example/dpage/pgadmin4:8', ports: ['5050:80']}":                 "",
		"a: {image: phpmyadmin, ports: ['80']}":                                             "",
		"a: {image: axllent/mailpit, ports: ['8025:8025', '1025:1025']}":                    "",
		"a: {image: influxdb, ports: ['8086:8086']}":                                        "",
		"a: {image: x, ports: ['5000:5000'], environment: [FLASK_DEBUG=1]}":                 "",
		"a: {image: x, ports: ['5000:5000'], environment: [FLASK_DEBUG=0]}":                 "a",
		"a: {image: x, ports: ['5000:5000'], command: flask --app shop run --debug}":        "",
	} {
		p := mustConvertServices(t, Cluster{}, strings.Split(services, "|")...)
		if got := runningCluster(p, appspec.ComposeLevel).RootOwner; got != want || p.UnaskedPort80 != want {
			t.Errorf("%s: port 80 goes to %q and is reported for %q, want %q", services, got, p.UnaskedPort80, want)
		}
	}
	if p := mustConvertServices(t, Cluster{}, "a: {image: adminer, ports: ['80:8080']}"); exposures(p) != "a=http/8080 /" || p.UnaskedPort80 != "" {
		t.Errorf("an admin tool that asks: %s, reported for %q; want port 80 without a report", exposures(p), p.UnaskedPort80)
	}
}

func TestPort80AtALaterApply(t *testing.T) {
	const a, b = "a: {image: x, ports: ['8081:80']}", "b: {image: x, ports: ['8082:80']}"
	for _, c := range []struct{ first, second, want, note string }{
		{a + "|" + b, a, "a=http/80 8081:80", ""},
		{"a: {image: x}", a, "a=http/80 8081:80", ""},
		{a, a, "a=http/80 / 8081:80", ""},
		{a, "a: {image: adminer, ports: ['8081:80']}", "a=http/80 / 8081:80", "routes: []"},
		{"a: {image: x, ports: ['80:80']}", a, "a=http/80 / 8081:80", "routes: []"},
	} {
		cluster := runningCluster(mustConvertServices(t, Cluster{}, strings.Split(c.first, "|")...),
			appspec.ComposeLevel)
		p := mustConvertServices(t, cluster, c.second)
		if notes := strings.Join(p.Notes, "\n"); exposures(p) != c.want || p.UnaskedPort80 != "" || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%+v: got %s, reported for %q, with notes %q", c, exposures(p), p.UnaskedPort80, notes)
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
