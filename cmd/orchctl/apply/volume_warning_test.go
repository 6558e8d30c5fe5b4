package apply

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestPostgresVersionWarningComparesMajorVersions(t *testing.T) {
	data := []appspec.Volume{{Name: "data", Target: "/var/lib/postgresql/data"}}
	for _, c := range []struct{ from, to, want string }{
		{"postgres:15", "postgres:17-alpine", "15 to 17"},
		{"postgres:9.5.25", "postgres:9.6", "9.5 to 9.6"},
		{"host:5000/library/postgres:17.2@sha256:15ab", "docker.io/postgres:18beta1", "17 to 18"},
		{"postgis/postgis:15-3.4", "pgvector/pgvector:0.8.0-pg16", "15 to 16"},
		{"pgvector/pgvector:pg15", "timescale/timescaledb:2.14.2-pg16-oss", "15 to 16"},
		{"bitnami/postgresql:16.4.0-debian-12-r1", "bitnami/postgresql:15", "16 to 15"},
		{"postgres:15", "postgres", "may change"},
		{"postgres:latest", "postgres:17", "may change"},
		{"postgres:15", "postgres@sha256:17ab", "may change"},
		{"postgres:15", "postgres:alpine3.20", "may change"},
		{"postgres:15.6", "postgres:15.8-alpine3.20", ""},
		{"postgres:15", "postgis/postgis:15-3.4", ""},
		{"timescale/timescaledb:2.13.0-pg15", "timescale/timescaledb:latest-pg15", ""},
		{"postgres", "postgres:alpine", ""},
		{"postgres-exporter:15", "postgres-exporter:17", ""},
		{"postgres:15/app:15", "postgres:15/app:17", ""},
	} {
		got := postgresVersionWarning(appspec.Spec{Image: c.from, Volumes: data},
			appspec.Spec{Image: c.to, Volumes: data})
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s to %s: warning = %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

func TestKeepsPostgresData(t *testing.T) {
	data, backups := appspec.Volume{Name: "data", Target: "/var/lib/postgresql/data"}, appspec.Volume{Name: "b",
		Target: "/b"}
	parent := appspec.Volume{Name: "new", Target: "/var/lib/postgresql"}
	old := appspec.Spec{Volumes: []appspec.Volume{data, backups},
		Mounts: []appspec.Mount{{Source: "/srv", Target: data.Target}}}
	for name, c := range map[string]struct {
		spec appspec.Spec
		want bool
	}{
		"a new volume":            {appspec.Spec{Volumes: []appspec.Volume{parent, backups}}, false},
		"a new one above the old": {appspec.Spec{Volumes: []appspec.Volume{parent, data}}, true},
		"the old one elsewhere": {appspec.Spec{Volumes: []appspec.Volume{{Name: "data", Target: parent.Target}}},
			true},
		"a client": {appspec.Spec{Volumes: []appspec.Volume{backups}}, false},
		"PGDATA": {appspec.Spec{Volumes: old.Volumes[1:], Env: map[string]string{"PGDATA": "/b/d"}},
			true},
		"a host path": {appspec.Spec{Mounts: old.Mounts}, true},
	} {
		if got := keepsPostgresData(old, c.spec); got != c.want {
			t.Errorf("%s: keeps data = %t, want %t", name, got, c.want)
		}
	}
}
