package registry

import (
	"io"
	"log"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	server "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

func TestImageVolumesFromRegistry(t *testing.T) {
	s := httptest.NewServer(server.New(server.Logger(log.New(io.Discard, "", 0))))
	defer s.Close()
	ref, err := name.ParseReference(strings.TrimPrefix(s.URL, "http://") + "/db:1")
	if err != nil {
		t.Fatal(err)
	}
	image, err := mutate.Config(empty.Image, v1.Config{Volumes: map[string]struct{}{"/store/": {}, "logs": {}}})
	if err == nil {
		err = remote.Write(ref, image)
	}
	if err != nil {
		t.Fatal(err)
	}
	keys := NewKeychain(func(string) (string, string, bool, error) { return "", "", false, nil })
	want := []string{"/logs", "/store"}
	if got, err := keys.ImageVolumes(t.Context(), ref.Name()); err != nil || !slices.Equal(got, want) {
		t.Errorf("ImageVolumes = %q, %v; want %q", got, err, want)
	}
	if got, err := keys.ImageVolumes(t.Context(), ref.Name()+"-absent"); err == nil {
		t.Errorf("ImageVolumes of a missing image = %q, want an error", got)
	}
}
