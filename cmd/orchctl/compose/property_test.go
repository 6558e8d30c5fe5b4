package compose

import (
	"errors"
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"

	"orch/agent/api/specfile"
)

type object = map[string]any

// sampleValues are valid and invalid values for the keys of a service.
var sampleValues = map[string][]any{
	"image": {"nginx", "postgres:16", "a/b/redis@sha256:0", "", "A B", 7},
	"build": {".", object{"context": "x"}},
	"command": {"echo 'two words'", []string{"a", ""}, []string{}, "", "echo $$HOME", "it's", nil,
		"x --password hunter2 $${secret:y}"},
	"entrypoint": {"sh -c", []string{"/a"}, []string{}, "\x00"},
	"environment": {[]string{"A=1", "B", "A=2"}, object{"A": 1, "B": true, "C": nil, "D": 1.5},
		object{"SECRET": "x\r\ny\u2028", "1A": ""}, []string{"=x"}},
	"env_file":          {"app.env", []any{"none.env"}, []any{object{"path": "none.env", "required": false}}},
	"user":              {"0", 1000, "root", "root:root", "node", "-1"},
	"working_dir":       {"/srv/", "srv", "/", ""},
	"stop_signal":       {"SIGINT", "term", 9, "RTMIN+3"},
	"stop_grace_period": {"0s", "1m30s", "1h", "x", 10},
	"read_only":         {true, false, "yes"},
	"tmpfs":             {"/run", []string{"/run", "/run/:size=1m"}, []string{"/"}},
	"labels":            {object{"a": "b", "orch.node": "n1"}, []string{"a", "b=c=d"}},
	"cap_add":           {[]string{"ALL"}, []string{"CHOWN", "chown"}, []string{"NET_ADMIN"}},
	"cap_drop":          {[]string{"ALL"}, []string{"CHOWN"}, []string{"x"}},
	"ports": {[]any{80}, []any{"80:80", "443:443"}, []any{"8080-8082:80-82"}, []any{"127.0.0.1::5432"},
		[]any{object{"target": 5432, "published": 70000}}, []any{"53:53/udp"}, []any{0}, []any{"8000:5432"},
		[]any{"80", "443", "0:22"}, []any{"7000-7002:80", "[::1]:81:80"}, []any{"1-300:1-300"}, []any{"192.0.2.1:80:80"}},
	"expose": {[]any{5432}, []any{"80/udp", "3000-3005"}, []any{"x"}},
	"healthcheck": {object{"test": "curl x"}, object{"test": []string{"CMD", "a"}, "interval": "1ms", "retries": 0},
		object{"test": []string{"CMD"}}, object{"test": []string{"NONE"}}, object{"interval": "3h", "timeout": "2h", "retries": 1 << 40, "test": "x", "start_period": "99h"}, object{"disable": true}},
	"volumes": {[]any{"data:/data", "data:/data"}, []any{"./x.conf:/etc/x.conf:ro", "/x"}, []any{"./x.conf:/"},
		[]any{object{"type": "tmpfs", "target": "/t"}}, []any{"data:/a:b"}, []any{"d_A.t:/d"}, []any{".:/x"}},
	"configs":    {[]any{"c"}, []any{object{"source": "c", "target": "/a", "mode": 0o755}}, []any{"none"}},
	"secrets":    {[]any{"s"}, []any{object{"source": "s", "target": "/../a"}, object{"source": "s", "target": "b/"}}},
	"depends_on": {[]string{"b"}, []string{"a"}, object{"b": object{"condition": "service_healthy"}}},
	"deploy": {object{"replicas": 0}, object{"replicas": 501},
		object{"resources": object{"limits": object{"cpus": "0.001", "memory": "1b", "pids": -1}}}, object{"update_config": object{"parallelism": 99}}, object{"mode": "global"}},
	"scale":          {3, 0},
	"mem_limit":      {"1g", -1, "5k"},
	"cpus":           {0.5, "1000"},
	"pids_limit":     {-1, 5},
	"pull_policy":    {"always", "build", "daily", "every_2h", "x"},
	"networks":       {[]string{"default"}, object{"default": object{"aliases": []string{"x"}}}},
	"container_name": {"a", "Shared_1", "c-d"},
	"hostname":       {"b", "Shared_1", "a b"},
	"links":          {[]string{"a:b"}, []string{"a:other"}},
	"network_mode":   {"bridge", "host", "service:b"},
	"restart":        {"no", "always", false},
	"profiles":       {[]string{"dev"}},
	"x-orch": {nil, 1, object{}, object{"protocol": "TCP"}, object{"public_port": 1883, "protocol": "tcp"}, object{"routes": []string{}},
		object{"routes": "/x"}, object{"hosts": []string{"a.example"}}, object{"scale": object{"min": 3}},
		object{"env": object{"A": "x"}}, object{"secret_env": object{"A": "x"}}, object{"health": object{"path": "/x"}},
		object{"health": 3}, object{"container_port": "x"}, object{"private": true}, object{"private": false},
		object{"files": []any{object{"target": "/q", "source": "x.conf"}}}, object{"env_file": "app.env"}},
}

// Any combination of service keys gives either valid specs or a specfile.Error.
func TestConvertedSpecsAreValid(t *testing.T) {
	file := writeProject(t, map[string]string{"app.env": "A=1\n", "x.conf": "x"})
	converted := 0
	rapid.Check(t, func(t *rapid.T) {
		services := object{}
		for _, name := range []string{"a", "b", "c_d"}[:rapid.IntRange(1, 3).Draw(t, "services")] {
			s := object{"image": "x"}
			for _, key := range rapid.SliceOfNDistinct(rapid.SampledFrom(sortedKeys(sampleValues)), 0, 5, rapid.ID[string]).Draw(t, name) {
				s[key] = sampleValues[key][rapid.IntRange(0, len(sampleValues[key])-1).Draw(t, key)]
			}
			services[name] = s
		}
		content, err := yaml.Marshal(object{"services": services, "volumes": object{"data": nil, "d_A.t": nil},
			"configs": object{"c": object{"content": "\ufeffx\r\n"}}, "secrets": object{"s": object{"file": "x.conf"}}})
		if err != nil {
			t.Fatal(err)
		}
		p, err := Read(t.Context(), file, content, nil)
		var fileErr specfile.Error
		if err != nil && (!errors.As(err, &fileErr) || len(fileErr) == 0) {
			t.Fatalf("%s\nerror = %v, want a specfile.Error", content, err)
		}
		for _, s := range p.Specs {
			converted++
			if err := s.Validate(); err != nil {
				t.Fatalf("%s\nbecame %+v: %v", content, s, err)
			}
		}
	})
	if converted == 0 {
		t.Error("nothing was converted")
	}
}

func sortedKeys(values map[string][]any) (keys []string) {
	for k := range values {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
