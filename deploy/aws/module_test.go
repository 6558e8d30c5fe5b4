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
	"go.yaml.in/yaml/v3"
)

// schema is indexed by block kind, block name and argument.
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

// metaArguments are allowed in every resource.
var metaArguments = []string{"count", "for_each", "depends_on", "lifecycle"}

// module holds the declarations of a directory's .tf files.
type module struct {
	provider schema
	declared map[string]bool // var.x, local.x, aws_x.y, data.aws_x.y
	used     map[string]bool
	blocks   []*hclsyntax.Block
	problems []string
}

func (m *module) report(r hcl.Range, parts ...string) {
	m.problems = append(m.problems, r.String()+": "+strings.Join(parts, " "))
}

// checkModule parses a module's files, and returns every name in them that OpenTofu or the
// provider would reject.
func checkModule(t *testing.T, files map[string][]byte) []string {
	t.Helper()
	m := &module{provider: readProvider(t).Schema, declared: map[string]bool{}, used: map[string]bool{}}
	for name, source := range files {
		if !bytes.Equal(source, hclwrite.Format(source)) {
			m.problems = append(m.problems, name+": not formatted: tofu fmt")
		}
		file, diags := hclsyntax.ParseConfig(source, name, hcl.InitialPos)
		if diags.HasErrors() {
			m.problems = append(m.problems, diags.Error())
			continue
		}
		m.blocks = append(m.blocks, file.Body.(*hclsyntax.Body).Blocks...)
	}
	for _, b := range m.blocks {
		m.declare(b)
	}
	for _, b := range m.blocks {
		m.checkArguments(b)
		hclsyntax.VisitAll(b.Body, m.checkReference)
	}
	for name := range m.declared {
		if !m.used[name] && (strings.HasPrefix(name, "var.") || strings.HasPrefix(name, "local.")) {
			m.problems = append(m.problems, name+" is not used")
		}
	}
	slices.Sort(m.problems)
	return m.problems
}

func (m *module) declare(b *hclsyntax.Block) {
	switch b.Type {
	case "variable":
		m.declared["var."+b.Labels[0]] = true
		for _, need := range []string{"type", "description"} {
			if b.Body.Attributes[need] == nil {
				m.report(b.Range(), "variable without", need)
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

// checkArguments checks a resource or data source against the provider's schema.
func (m *module) checkArguments(b *hclsyntax.Block) {
	kind := map[string]string{"resource": "resources", "data": "data"}[b.Type]
	if kind == "" {
		return
	}
	known, ok := m.provider[kind][b.Labels[0]]
	if !ok {
		m.report(b.Range(), b.Type, b.Labels[0], "is not in testdata/provider.yaml")
		return
	}
	m.checkBody(b.Body, known, metaArguments)
}

func (m *module) checkBody(body *hclsyntax.Body, known map[string]any, also []string) {
	for name, a := range body.Attributes {
		kind, ok := known[name].(string)
		if !ok && !slices.Contains(also, name) {
			m.report(a.NameRange, "no argument", name)
		}
		if strings.HasSuffix(kind, "=") {
			m.report(a.NameRange, name, "is read-only")
		}
	}
	for name, kind := range known {
		if kind, ok := kind.(string); ok && strings.HasSuffix(kind, "!") && body.Attributes[name] == nil {
			m.report(body.SrcRange, name, "is missing")
		}
	}
	for _, b := range body.Blocks {
		if b.Type == "dynamic" && len(b.Labels) == 1 && len(b.Body.Blocks) == 1 {
			b = &hclsyntax.Block{Type: b.Labels[0], TypeRange: b.TypeRange, Body: b.Body.Blocks[0].Body}
		}

		if inner, ok := known[b.Type].(map[string]any); ok {
			m.checkBody(b.Body, inner, nil)
		} else if !slices.Contains(also, b.Type) {
			m.report(b.TypeRange, "no block", b.Type)
		}
	}
}

// checkReference checks that a reference's target is declared and has the attribute that is read.
func (m *module) checkReference(n hclsyntax.Node) hcl.Diagnostics {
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
		return // each.key, path.module, a for variable
	}
	if len(names) < size || !m.declared[strings.Join(names[:size], ".")] {
		m.report(at, strings.Join(names, "."), "is not declared")
		return
	}
	m.used[strings.Join(names[:size], ".")] = true
	if strings.HasPrefix(names[size-2], "aws_") && len(names) > size && m.provider[kind][names[size-2]][names[size]] == nil {
		m.report(at, strings.Join(names, "."), "has no such attribute")
	}
}

func readSources(t *testing.T) map[string][]byte {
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

// TestModuleIsValid checks formatting, argument names, required arguments and references.
func TestModuleIsValid(t *testing.T) {
	for _, problem := range checkModule(t, readSources(t)) {
		t.Error(problem)
	}
}

// TestModuleCheckDetectsErrors breaks the module in each way that TestModuleIsValid should catch.
func TestModuleCheckDetectsErrors(t *testing.T) {
	for _, c := range []struct{ file, old, new, want string }{
		{"main.tf", "  ami   ", "  ami ", "main.tf: not formatted"},
		{"main.tf", "http_tokens ", "http_token  ", "no argument http_token"},
		{"main.tf", "network_interface_id =", "network_interface =", "network_interface_id is missing"},
		{"main.tf", "root_block_device", "root_device", "no block root_device"},
		{"main.tf", "cpu_credits", "credits", "no argument credits"},
		{"main.tf", "var.disk_gib", "var.disk", "var.disk is not declared"},
		{"acts.tf", "var.database_multi_az", "true", "var.database_multi_az is not used"},
		{"outputs.tf", `].public_ip`, `].address`, "aws_eip.node.address has no such attribute"},
		{"network.tf", "aws_vpc.net.id", "aws_vpc.nat.id", "aws_vpc.nat.id is not declared"},
		{"state.tf", `resource "aws_iam_role" "node" {`, `resource "aws_iam_role" "node" {` + "\n  id = 1", "id is read-only"},
		{"state.tf", `"aws_iam_role_policy"`, `"aws_role_policy"`, "aws_role_policy is not in"},
	} {
		files := readSources(t)
		broken := strings.Replace(string(files[c.file]), c.old, c.new, 1)
		if broken == string(files[c.file]) {
			t.Errorf("%s has no %q", c.file, c.old)
		}
		files[c.file] = []byte(broken)
		if problems := strings.Join(checkModule(t, files), "\n"); !strings.Contains(problems, c.want) {
			t.Errorf("%q for %q: want %q in\n%s", c.new, c.old, c.want, problems)
		}
	}
}
