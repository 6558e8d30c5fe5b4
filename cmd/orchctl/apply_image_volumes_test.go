package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
)

// declaredVolumes has the VOLUMEs of each known image.
type declaredVolumes struct {
	api.ImageResolver
	paths map[string][]string
}

func (d declaredVolumes) Image(_ context.Context, spec fsm.Spec, _ string) (image api.ResolvedImage, err error) {
	if _, known := d.paths[spec.Image]; known {
		image.ID = spec.Image
	}
	return image, nil
}

func (d declaredVolumes) ImageVolumes(_ context.Context, _ string, image api.ResolvedImage) ([]string, error) {
	return d.paths[image.ID], nil
}

// serveImageVolumes serves a cluster at that level which knows the images plain, data and more.
func serveImageVolumes(t *testing.T, level int) *fakeLeader {
	t.Helper()
	l := serveFakeLeader(t)
	setLevelTo(t, l, level)
	backend := l.backend()
	backend.ImageResolver = declaredVolumes{paths: map[string][]string{"plain": nil, "data": {"/data"}, "more": {"/cache", "/data", "/data/sub"}}}
	socket, err := net.Listen("unix", "images.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ORCH_ADDR", "./images.sock")
	done := make(chan error, 1)
	go func() {
		done <- api.New(backend, slog.New(slog.DiscardHandler), api.WithIdentify(identifyAsAdmin)).Run(t.Context(), socket)
	}()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return l
}

func setLevelTo(t *testing.T, l *fakeLeader, level int) {
	t.Helper()
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
}

// applyDB applies a project whose service db has these keys, and checks that a second apply changes
// nothing.
func applyDB(t *testing.T, l *fakeLeader, project, keys string, flags ...string) string {
	t.Helper()
	file := project + ".yaml"
	writeTestFile(t, file, "name: "+project+"\nservices:\n  db: {"+keys+"}\nvolumes: {named: }\n")
	out := mustRun(t, append([]string{"apply", "--yes", "-f", file}, flags...)...)
	wantNoChange(t, l, file)
	return out
}

var (
	dataVolume  = compose.AnonymousVolumeName("db", "/data")
	cacheVolume = compose.AnonymousVolumeName("db", "/cache")
)

func TestImageVolumesOverUpdates(t *testing.T) {
	type step struct{ keys, want string }
	data, both := ":"+dataVolume, ":"+cacheVolume+":"+dataVolume
	anonymous := ", volumes: [/data]"
	for name, steps := range map[string][]step{
		"kept whatever the image says": {{"image: data", data}, {"image: unknown", data}, {"image: plain", data}, {"image: more", both}},
		"nested":                       {{"image: more", both}},
		"declared by a later image":    {{"image: plain", ""}, {"image: data", data}},
		"may have data already":        {{"image: unknown", ""}, {"image: data", ""}},
		"replaced by a named volume":   {{"image: data", data}, {"image: data, volumes: ['named:/data']", ":named"}},
		"covered by a tmpfs":           {{"image: data, tmpfs: [/data]", ""}},
		"several replicas":             {{"image: data, scale: 2", ""}, {"image: data", ""}},
		"line added and removed":       {{"image: data", data}, {"image: data" + anonymous, data}, {"image: data", data}},
		"line removed without VOLUME":  {{"image: plain" + anonymous, data}, {"image: unknown", data}, {"image: plain", ""}},
	} {
		t.Run(name, func(t *testing.T) {
			l := serveImageVolumes(t, fsm.NewestLevel)
			for _, s := range steps {
				applyDB(t, l, "blog", s.keys)
				wantServices(t, l, "blog/db"+s.want)
			}
		})
	}
}

func TestImageVolumesBelongToTheirProject(t *testing.T) {
	l := serveImageVolumes(t, fsm.NewestLevel)
	applyDB(t, l, "blog", "image: data")
	applyDB(t, l, "shop", "image: data", "--separate")
	applyDB(t, l, "shop", "image: plain")
	want := "blog/db:" + dataVolume + " shop/shop-db:shop-" + dataVolume
	wantServices(t, l, want)

	mustRun(t, "delete", "db", "--yes")
	mustRun(t, "delete", "shop-db", "--yes")
	writeTestFile(t, "wiki.yaml", "name: wiki\nservices: {db: {image: data}}\n")
	wantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "volume "+dataVolume+" belongs to project blog")
	applyDB(t, l, "shop", "image: data")
	applyDB(t, l, "blog", "image: data")
	wantServices(t, l, want)
}

func TestImageVolumesOfOtherServicesAreOnlyNoted(t *testing.T) {
	l := serveImageVolumes(t, fsm.ComposeLevel-1)
	belowLevel := applyDB(t, l, "blog", "image: data")
	setLevelTo(t, l, fsm.ComposeLevel)
	earlierDefaults := applyDB(t, l, "blog", "image: more")
	writeTestFile(t, "native.yaml", "name: native\nimage: data\nscale: {max: 1}\n")
	for _, out := range []string{belowLevel, earlierDefaults, mustRun(t, "apply", "-f", "native.yaml")} {
		if !strings.Contains(out, "VOLUME /data is not in a volume") {
			t.Errorf("no note about /data in:\n%s", out)
		}
	}
	wantServices(t, l, "blog/db /native")
}

func TestSourceCodeInAnImageVolumeIsNotKept(t *testing.T) {
	serveImageVolumes(t, fsm.ComposeLevel)
	if err := os.Mkdir("src", 0o755); err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, "src/Dockerfile", "FROM scratch\nCOPY . /data\n")
	writeTestFile(t, "src/index.php", "<?php\n")
	writeTestFile(t, "shop.yaml", "name: shop\nservices:\n  web: {image: more, build: src, volumes: [./src:/data]}\n")
	out := mustRun(t, "apply", "--yes", "--no-build", "-f", "shop.yaml")
	if strings.Contains(out, "VOLUME /data is kept") || !strings.Contains(out, "VOLUME /cache is kept") {
		t.Errorf("want a volume for /cache and none for /data:\n%s", out)
	}
}
