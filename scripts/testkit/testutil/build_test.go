package testutil

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestStaticBuildEnvMatchesMakefile(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\nexport GOFLAGS := $(shell go env GOFLAGS) -trimpath\n", " := CGO_ENABLED=0 go\n"} {
		if !strings.Contains(string(makefile), want) {
			t.Errorf("the Makefile does not contain %q", want)
		}
	}
	if strings.Contains(string(makefile), "-gcflags") {
		t.Error("the Makefile sets -gcflags, but StaticBuildEnv does not")
	}
	t.Setenv("GOFLAGS", "-mod=mod")
	env := StaticBuildEnv()
	if got, want := env[len(env)-2:], []string{"CGO_ENABLED=0", "GOFLAGS=-mod=mod -trimpath -buildvcs=false"}; !slices.Equal(got, want) {
		t.Errorf("environment ends with %q, want %q", got, want)
	}
}
