package specfile

import (
	"strings"
	"testing"
)

func TestVariableInBracketsNeedsQuotes(t *testing.T) {
	const start = "name: web\nimage: a # [${NOT}]\nuser: ${FINE}\n"
	const advice = ": a variable inside { } or [ ] needs quotes around the whole value, as in "
	const general = `["${PORT}:80"]`
	for text, want := range map[string]string{
		"scale: {min: 1, workers: ${W}}":                "4" + advice + `"${W}"`,
		"command: [é, '${A}', ${B}]":                    "4" + advice + `"${B}"`,
		"command: [\r\n  a,\r\n  ${B},\r\n]":            "6" + advice + `"${B}"`,
		"env: {A: hunter2${B}}":                         "4" + advice + general,
		"env: {A: ${B:-${C:-hunter2}}}":                 "4" + advice + general,
		"env: {A: ${B:?set it, please}}":                "4" + advice + general,
		"page: |\n  [${A}]\nfiles:\n  - {target: ${T}}": "7" + advice + `"${T}"`,
		"---\nname: b\nhosts: [${H}]":                   "6" + advice + `"${H}"`,
	} {
		if _, err := Parse("f.yaml", []byte(start+text)); err == nil || err.Error() != "f.yaml:"+want {
			t.Errorf("%q: error = %v, want f.yaml:%s", text, err, want)
		}
	}

	_, err := Parse("f.yaml", []byte(start+`command: ["${A}", b`))
	if err == nil || !strings.Contains(err.Error(), "invalid YAML") {
		t.Errorf("error for a missing bracket = %v, want invalid YAML", err)
	}
}

func TestKubernetesManifestGetsOneSentence(t *testing.T) {
	const manifest = "# web\napiVersion: apps/v1\nkind: Deployment\nspec: {}\n---\napiVersion: v1\nkind: Service\n"
	if _, err := Parse("f.yaml", []byte(manifest)); err == nil || err.Error() != "f.yaml:2: "+kubernetesFault {
		t.Errorf("error = %v, want only %q", err, kubernetesFault)
	}
}

func FuzzFindFlowVariable(f *testing.F) {
	f.Add("a: {b: ${C}}\n")
	f.Add("\ufeffa:\r  - [é,\u2028 ${C:-${D}}, !!str \ue000]\n")
	f.Fuzz(func(t *testing.T, content string) {
		if line, text := findFlowVariable([]byte(content)); line < 0 || (line > 0) != (text != "") {
			t.Errorf("%q: line = %d, text = %q; want both or neither", content, line, text)
		}
	})
}
