package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov5"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
	"go.yaml.in/yaml/v3"
)

func loadProvider(path string) (*provider, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("$PROVIDER_SCHEMA: %w", err)
	}
	var file struct {
		Resources, Data map[string]map[string]any
		Replaces        map[string][]string
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	p := &provider{replaces: file.Replaces, resources: map[string]*tfprotov5.Schema{}, data: map[string]*tfprotov5.Schema{}}
	for name, parts := range file.Resources {
		p.resources[name] = &tfprotov5.Schema{Block: schemaBlock(parts)}
	}
	for name, parts := range file.Data {
		p.data[name] = &tfprotov5.Schema{Block: schemaBlock(parts)}
	}
	return p, nil
}

var attributeTypes = map[string]tftypes.Type{
	"string": tftypes.String, "number": tftypes.Number, "bool": tftypes.Bool,
	"list": tftypes.List{ElementType: tftypes.String}, "set": tftypes.Set{ElementType: tftypes.String},
	"map": tftypes.Map{ElementType: tftypes.String},
}

func schemaBlock(parts map[string]any) *tfprotov5.SchemaBlock {
	b := &tfprotov5.SchemaBlock{}
	for name, part := range parts {
		switch part := part.(type) {
		case string: // as in "string!"
			kind, required := strings.CutSuffix(part, "!")
			kind, read := strings.CutSuffix(kind, "=")
			b.Attributes = append(b.Attributes, &tfprotov5.SchemaAttribute{Name: name, Type: attributeTypes[kind], Required: required, Optional: !required && !read, Computed: read})
		case map[string]any:
			b.BlockTypes = append(b.BlockTypes, &tfprotov5.SchemaNestedBlock{TypeName: name, Nesting: tfprotov5.SchemaNestedBlockNestingModeList, Block: schemaBlock(part)})
		}
	}
	return b
}
