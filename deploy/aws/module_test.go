package aws_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"gopkg.in/yaml.v3"
)

// schema is by kind of block, name, argument.
type schema map[string]map[string]map[string]any

// providerFile is testdata/provider.yaml.
type providerFile struct {
	Replaces map[string][]string
	Schema   schema `yaml:",inline"`
}

func readProvider(t *testing.T) (file providerFile) {
	t.Helper()
	b, err := os.ReadFile("testdata/provider.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	return file
}

// ofLanguage are what every resource may have.
var ofLanguage = []string{"count", "for_each", "depends_on", "lifecycle"}

// module is what the .tf files of a folder declare.
type module struct {
	provider schema
	declared map[string]bool // var.x, local.x, aws_x.y, data.aws_x.y
	used     map[string]bool
	blocks   []*hclsyntax.Block
	faults   []string
}

func (m *module) fault(r hcl.Range, words ...string) {
	m.faults = append(m.faults, r.String()+": "+strings.Join(words, " "))
}

// check reads the files of a module, and says everything that OpenTofu and the provider would
// not take of the names in it.
func check(t *testing.T, files map[string][]byte) []string {
	t.Helper()
	m := &module{provider: readProvider(t).Schema, declared: map[string]bool{}, used: map[string]bool{}}
	for name, source := range files {
		if !bytes.Equal(source, hclwrite.Format(source)) {
			m.faults = append(m.faults, name+": not formatted: tofu fmt")
		}
		file, diags := hclsyntax.ParseConfig(source, name, hcl.InitialPos)
		if diags.HasErrors() {
			m.faults = append(m.faults, diags.Error())
			continue
		}
		m.blocks = append(m.blocks, file.Body.(*hclsyntax.Body).Blocks...)
	}
	for _, b := range m.blocks {
		m.declare(b)
	}
	for _, b := range m.blocks {
		m.arguments(b)
		hclsyntax.VisitAll(b.Body, m.refers)
	}
	for name := range m.declared {
		if !m.used[name] && (strings.HasPrefix(name, "var.") || strings.HasPrefix(name, "local.")) {
			m.faults = append(m.faults, name+" is used nowhere")
		}
	}
	slices.Sort(m.faults)
	return m.faults
}

func (m *module) declare(b *hclsyntax.Block) {
	switch b.Type {
	case "variable":
		m.declared["var."+b.Labels[0]] = true
		for _, need := range []string{"type", "description"} {
			if b.Body.Attributes[need] == nil {
				m.fault(b.Range(), "variable without", need)
			}
		}
	case "locals":
		for name := range b.Body.Attributes {
			m.declared["local."+name] = true
		}
	case "resource":
		m.declared[strings.Join(b.Labels, ".")] = true
	case "data":
		m.declared["data."+strings.Join(b.Labels, ".")] = true
	}
}

// arguments holds a resource or a data source against the provider.
func (m *module) arguments(b *hclsyntax.Block) {
	kind := map[string]string{"resource": "resources", "data": "data"}[b.Type]
	if kind == "" {
		return
	}
	known, ok := m.provider[kind][b.Labels[0]]
	if !ok {
		m.fault(b.Range(), b.Type, b.Labels[0], "is not in testdata/provider.yaml")
		return
	}
	m.body(b.Body, known, ofLanguage)
}

func (m *module) body(body *hclsyntax.Body, known map[string]any, also []string) {
	for name, a := range body.Attributes {
		kind, ok := known[name].(string)
		if !ok && !slices.Contains(also, name) {
			m.fault(a.NameRange, "no argument", name)
		}
		if strings.HasSuffix(kind, "=") {
			m.fault(a.NameRange, name, "is only read")
		}
	}
	for name, kind := range known {
		if kind, ok := kind.(string); ok && strings.HasSuffix(kind, "!") && body.Attributes[name] == nil {
			m.fault(body.SrcRange, name, "is missing")
		}
	}
	for _, b := range body.Blocks {
		if inner, ok := known[b.Type].(map[string]any); ok {
			m.body(b.Body, inner, nil)
		} else if !slices.Contains(also, b.Type) {
			m.fault(b.TypeRange, "no block", b.Type)
		}
	}
}

// refers follows a reference to what it means, and to the attribute that is read of it.
func (m *module) refers(n hclsyntax.Node) hcl.Diagnostics {
	switch x := n.(type) {
	case *hclsyntax.ScopeTraversalExpr:
		m.resolve(x.Traversal, x.Range())
	case *hclsyntax.RelativeTraversalExpr: // aws_eip.node[each.key].public_ip
		if index, ok := x.Source.(*hclsyntax.IndexExpr); ok {
			if of, ok := index.Collection.(*hclsyntax.ScopeTraversalExpr); ok {
				m.resolve(slices.Concat(of.Traversal, x.Traversal), x.Range())
			}
		}
	}
	return nil
}

func (m *module) resolve(t hcl.Traversal, at hcl.Range) {
	var names []string
	for _, step := range t {
		switch s := step.(type) {
		case hcl.TraverseRoot:
			names = append(names, s.Name)
		case hcl.TraverseAttr:
			names = append(names, s.Name)
		}
	}
	kind, size := "resources", 2
	switch {
	case names[0] == "data":
		kind, size = "data", 3
	case names[0] != "var" && names[0] != "local" && !strings.HasPrefix(names[0], "aws_"):
		return // each.key, path.module, the name of a for
	}
	if len(names) < size || !m.declared[strings.Join(names[:size], ".")] {
		m.fault(at, strings.Join(names, "."), "is declared nowhere")
		return
	}
	m.used[strings.Join(names[:size], ".")] = true
	if strings.HasPrefix(names[size-2], "aws_") && len(names) > size && m.provider[kind][names[size-2]][names[size]] == nil {
		m.fault(at, strings.Join(names, "."), "has no such attribute")
	}
}

func sources(t *testing.T) map[string][]byte {
	t.Helper()
	names, err := filepath.Glob("*.tf")
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	files := map[string][]byte{}
	for _, name := range names {
		if files[name], err = os.ReadFile(name); err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// TestModule: formatted, every argument known, every required one there, references resolve.
func TestModule(t *testing.T) {
	for _, fault := range check(t, sources(t)) {
		t.Error(fault)
	}
}

// TestModuleFaults: what TestModule is for is seen.
func TestModuleFaults(t *testing.T) {
	for _, c := range []struct{ file, old, new, want string }{
		{"main.tf", "  ami   ", "  ami ", "main.tf: not formatted"},
		{"main.tf", "http_tokens ", "http_token  ", "no argument http_token"},
		{"main.tf", "network_interface_id =", "network_interface =", "network_interface_id is missing"},
		{"main.tf", "root_block_device", "root_device", "no block root_device"},
		{"main.tf", "var.disk_gib", "var.disk", "var.disk is declared nowhere"},
		{"main.tf", "var.disk_gib", "10", "var.disk_gib is used nowhere"},
		{"outputs.tf", `].public_ip`, `].address`, "aws_eip.node.address has no such attribute"},
		{"network.tf", "aws_vpc.net.id", "aws_vpc.nat.id", "aws_vpc.nat.id is declared nowhere"},
		{"state.tf", `resource "aws_iam_role" "node" {`, `resource "aws_iam_role" "node" {` + "\n  id = 1", "id is only read"},
		{"state.tf", `"aws_iam_role_policy"`, `"aws_role_policy"`, "aws_role_policy is not in"},
	} {
		files := sources(t)
		broken := strings.Replace(string(files[c.file]), c.old, c.new, 1)
		if broken == string(files[c.file]) {
			t.Errorf("%s has no %q", c.file, c.old)
		}
		files[c.file] = []byte(broken)
		if faults := strings.Join(check(t, files), "\n"); !strings.Contains(faults, c.want) {
			t.Errorf("%q for %q: want %q in\n%s", c.new, c.old, c.want, faults)
		}
	}
}
