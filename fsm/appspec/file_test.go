package appspec

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

func TestFilesAreValidated(t *testing.T) {
	conf := File{Target: "/etc/app.conf", Content: "x"}
	for key, files := range map[string][]File{
		"":                  {conf, {Target: "/etc/empty"}, {Target: "/data/app.conf", Content: "sealed:AQ", Encoding: Base64, Secret: true}},
		"files":             make([]File, maxFiles+1),
		"files[0].target":   {{Target: "etc/app.conf"}},
		"files[1].target":   {conf, conf},
		"files[2].target":   {conf, {Target: "/etc/other"}, {Target: "/etc/app.conf/below"}},
		"files[0].encoding": {{Target: "/x", Encoding: "gzip"}},
		"files[0].content":  {{Target: "/x", Encoding: Base64, Content: "?"}},
		"files[0]":          {{Target: "/x", Content: strings.Repeat("x", MaxFiles)}, conf},
		"files[1]":          {conf, {Target: "/x", Secret: true, Content: strings.Repeat("x", MaxFiles/2)}, {Target: "/y"}},
	} {
		s := Spec{Name: "a", Image: "x", Files: files, Volumes: []Volume{{Name: "data", Target: "/data"}}}
		err := s.WithDefaults().Validate()
		var faults SpecError
		if errors.As(err, &faults) != (key != "") || key != "" && faults[0].Key != key {
			t.Errorf("%s: %v", key, err)
		}
	}
	taken := Spec{Name: "a", Image: "x", Files: []File{{Target: "/data"}}, Volumes: []Volume{{Name: "data", Target: "/data"}}}
	if err := taken.WithDefaults().Validate(); err == nil {
		t.Error("a file at a volume's target was accepted")
	}
}

func TestFileKeepsItsBytes(t *testing.T) {
	for _, want := range []string{"", "text\r\n", "\xff\x00\xfe", "\ufefftext"} {
		got, err := FileOf("/x", []byte(want)).Bytes()
		if err != nil || !bytes.Equal(got, []byte(want)) {
			t.Errorf("%q is %q, %v", want, got, err)
		}
	}
}
