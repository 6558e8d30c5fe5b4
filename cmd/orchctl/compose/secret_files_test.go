package compose

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestFilesWithVariablesAreSealed(t *testing.T) {
	file := writeProject(t, localFiles{".env": "URLV=hidden-value", "vars": "A=b", "prod.env": "A=b", "compose.yaml": `services:
  a:
    image: x
    env_file: vars
    volumes: [./.env:/a, './vars:/b:ro', './prod.env:/c:ro']
    configs: [inline, variable, file, plain]
configs:
  inline: {content: "url=${URLV}"}
  variable: {environment: URLV}
  file: {file: .env}
  plain: {content: text}
`})
	var p Project
	for _, level := range []int{appspec.ComposeLevel, appspec.ComposeLevel - 1} {
		p = convertFile(t, file, Cluster{Level: level})
		if n := len(p.Specs[0].Files); n != 7 {
			t.Fatalf("level %d: mounts = %s, want 7 files", level, describeBinds(p))
		}
		for _, f := range p.Specs[0].Files {
			if f.Secret != (f.Target != "/plain") {
				t.Errorf("level %d: %s is sealed = %v", level, f.Target, f.Secret)
			}
		}
	}
	for i := range p.Specs[0].Files { // as the earlier release stored them
		p.Specs[0].Files[i].Secret = false
	}
	again := convertFile(t, file, runningCluster(p, appspec.ComposeLevel-1))
	if got, want := again.Specs[0].Files, p.Specs[0].Files; !slices.Equal(got, want) {
		t.Errorf("files of an earlier service = %+v, want %+v", got, want)
	}
	wantNotes(t, again, staysUnsealed)
}

func TestSecretsThatCannotBeSealedAreNoted(t *testing.T) {
	p, err := readBinds(t, "a: {image: x, volumes: ['./c:/c:ro', './big.env:/big:ro'], labels: {host: '${HOST}', auth: 'user ${API_TOKEN}'}}", localFiles{
		".env": "HOST=example.com\nAPI_TOKEN=hunter22", "c/.env": "A=b", "c/.env.example": "A=", "c/tls/a.key": "x", "big.env": strings.Repeat("x", 30<<10),
	}, Cluster{})
	if err != nil {
		t.Fatal(err)
	}
	wantNotes(t, p, "including ./c/.env, ./c/tls/a.key. To", "labels.auth: the label contains a secret", "/big is stored unencrypted")
	if notes := strings.Join(p.Notes, "\n"); strings.Contains(notes, "labels.host") || strings.Contains(notes, "hunter22") {
		t.Errorf("notes name a harmless label or show a secret:\n%s", notes)
	}
}
