package service

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestAccessRulesAreShownWithoutPasswords(t *testing.T) {
	spec := appspec.Spec{
		Allow:      []string{"10.0.0.0/8"},
		Deny:       appspec.DenyRules{Addresses: []string{"10.0.0.7"}, Agents: []string{"ExampleBot"}},
		BasicAuth:  map[string]string{"bob": "hunter2", "ann": "hunter2"},
		RateLimit:  &appspec.RateLimit{Requests: 600, Per: appspec.Duration(time.Minute)},
		SharedWith: []string{"blog"},
		Rollout:    appspec.Rollout{MaxErrors: "5%", Parallel: 2},
		Headers:    map[string]string{"X-Token": "hunter2"},
		SecretArgs: map[string]string{"token": "hunter2"},
	}

	var out strings.Builder
	description{Config: describedConfig(spec.WithDefaults())}.Write(&out, false)

	for _, line := range []string{
		"allow:\t10.0.0.0/8", "deny.addresses:\t10.0.0.7", "deny.agents:\tExampleBot", "basic_auth:\tann, bob",
		"rate_limit:\t600 requests per 1m", "shared_with:\tblog", "rollout.max_errors:\t5%",
		"other_keys:\theaders, rollout.parallel, secrets",
	} {
		if !strings.Contains(out.String(), "\n"+line+"\n") {
			t.Errorf("no line %q in\n%s", line, &out)
		}
	}
	if strings.Contains(out.String(), "hunter2") {
		t.Errorf("the description has a secret:\n%s", &out)
	}
}

func TestDefaultsAreNotListedAsOtherKeys(t *testing.T) {
	if others := describedConfig(appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults())[otherKeys]; others != nil {
		t.Errorf("other keys = %q, want none", others)
	}
}

// A key that is added to the spec must show too.
func TestEveryKeyThatIsSetShows(t *testing.T) {
	inStatus := map[string]bool{
		"Name": true, "Project": true, "Image": true, "Hosts": true, "Routes": true, "Scale.Min": true, "Scale.Max": true,
	}
	notKeys := map[string]bool{"Source": true, "DefaultsLevel": true}
	spec := appspec.Spec{}.WithDefaults()
	plain := fmt.Sprint(describedConfig(spec))

	var checkFields func(prefix string, v reflect.Value)
	checkFields = func(prefix string, v reflect.Value) {
		for i := range v.NumField() {
			name, field := prefix+v.Type().Field(i).Name, v.Field(i)
			if inStatus[name] || notKeys[name] {
				continue
			}
			if field.Kind() == reflect.Struct {
				checkFields(name+".", field)
				continue
			}

			old := reflect.ValueOf(field.Interface())
			field.Set(sampleOf(field.Type()))
			if fmt.Sprint(describedConfig(spec)) == plain {
				t.Errorf("the description does not change with Spec.%s", name)
			}
			field.Set(old)
		}
	}
	checkFields("", reflect.ValueOf(&spec).Elem())
}

// sampleOf returns a value that is no key's default.
func sampleOf(kind reflect.Type) reflect.Value {
	v := reflect.New(kind).Elem()
	switch kind.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("sample")
	case reflect.Int, reflect.Int64:
		v.SetInt(7)
	case reflect.Float64:
		v.SetFloat(7)
	case reflect.Pointer:
		v.Set(sampleOf(kind.Elem()).Addr())
	case reflect.Slice:
		v.Set(reflect.Append(v, sampleOf(kind.Elem())))
	case reflect.Map:
		v.Set(reflect.MakeMap(kind))
		v.SetMapIndex(sampleOf(kind.Key()), sampleOf(kind.Elem()))
	case reflect.Struct:
		v.Field(0).Set(sampleOf(kind.Field(0).Type))
	}
	return v
}
