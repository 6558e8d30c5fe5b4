package aws_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"go.yaml.in/yaml/v3"
)

// parseModule returns the resources of the module by type and name, and its locals by name.
func parseModule(t *testing.T) (resources map[string]*hclsyntax.Body, locals map[string]hclsyntax.Expression) {
	t.Helper()
	resources, locals = map[string]*hclsyntax.Body{}, map[string]hclsyntax.Expression{}
	for name, source := range readSources(t) {
		file, diags := hclsyntax.ParseConfig(source, name, hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		for _, block := range file.Body.(*hclsyntax.Body).Blocks {
			switch block.Type {
			case "resource":
				resources[strings.Join(block.Labels, ".")] = block.Body
			case "locals":
				for name, attribute := range block.Body.Attributes {
					locals[name] = attribute.Expr
				}
			}
		}
	}
	return resources, locals
}

// references returns the first two names of each reference below a node, such as var.size.
func references(node hclsyntax.Node) (names []string) {
	hclsyntax.VisitAll(node, func(n hclsyntax.Node) hcl.Diagnostics {
		if x, ok := n.(*hclsyntax.ScopeTraversalExpr); ok && len(x.Traversal) > 1 {
			if second, ok := x.Traversal[1].(hcl.TraverseAttr); ok {
				names = append(names, x.Traversal.RootName()+"."+second.Name)
			}
		}
		return nil
	})
	return names
}

func ignoredArguments(resource *hclsyntax.Body) (names []string) {
	for _, block := range resource.Blocks {
		if list := block.Body.Attributes["ignore_changes"]; list != nil {
			for _, traversal := range list.Expr.Variables() {
				names = append(names, traversal.RootName())
			}
		}
	}
	return names
}

// TestNoInputReplacesTheMachines follows every argument that would replace a machine back to
// its sources. None may be a variable or something that AWS reports. It needs no OpenTofu, unlike
// tests/changes.tftest.hcl.
func TestNoInputReplacesTheMachines(t *testing.T) {
	resources, locals := parseModule(t)
	replaces := readProvider(t).Replaces
	var follow func(name, path string)
	follow = func(name, path string) {
		kind, rest, _ := strings.Cut(name, ".")
		var sources []hclsyntax.Node
		switch resource := resources[name]; {
		case kind == "var" || kind == "data":
			t.Errorf("a change of %s replaces all machines: %s", name, path)
		case kind == "local":
			sources = append(sources, locals[rest])
		case resource != nil && replaces[kind] == nil:
			t.Errorf("testdata/provider.yaml does not say what replaces %s: %s", kind, path)
		case resource != nil:
			counts := func(argument string) bool {
				return slices.Contains(replaces[kind], argument) && !slices.Contains(ignoredArguments(resource), argument)
			}
			for argument, attribute := range resource.Attributes {
				if argument == "count" || argument == "for_each" || counts(argument) {
					sources = append(sources, attribute)
				}
			}
			for _, block := range resource.Blocks {
				if counts(block.Type) {
					sources = append(sources, block)
				}
			}
		}
		for _, source := range sources {
			for _, next := range references(source) {
				follow(next, path+" <- "+next)
			}
		}
	}
	if resources["aws_instance.node"] == nil {
		t.Fatal("the module has no aws_instance.node")
	}
	follow("aws_instance.node", "aws_instance.node")
}

func TestActsFitsTheSmallestDatabase(t *testing.T) {
	const clientConnections = 72 // of db.t4g.micro's 79, the rest are reserved or used by RDS
	var spec struct {
		Scale   struct{ Max int64 }
		Rollout struct{ Parallel int64 }
	}
	text, err := os.ReadFile("../acts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &spec); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(readSources(t)["acts.tf"]), "pool_max_conns=${local.connections_per_container}") {
		t.Fatal("ACTS_DATABASE does not limit the connections of a container")
	}
	_, locals := parseModule(t)
	value, diags := locals["connections_per_container"].Value(nil)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	each, _ := value.AsBigFloat().Int64()
	// A rolling update starts a new container while the last one that it replaced still drains.
	if containers := spec.Scale.Max + 2*spec.Rollout.Parallel; containers*each > clientConnections {
		t.Errorf("%d containers open %d connections each, want at most %d in all", containers, each, clientConnections)
	}
}
