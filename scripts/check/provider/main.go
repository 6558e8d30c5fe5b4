// Command provider is a fake of OpenTofu's AWS provider, which is not available offline. It
// supports the names and types listed in deploy/aws/testdata/provider.yaml, makes no network
// requests, and invents the values that AWS would return. It is a separate module, so that its
// dependencies do not slow down other builds. `make check-aws` runs it.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/terraform-plugin-go/tfprotov5"
	"github.com/hashicorp/terraform-plugin-go/tfprotov5/tf5server"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

func main() {
	p, err := loadProvider(os.Getenv("PROVIDER_SCHEMA"))
	if err == nil {
		err = tf5server.Serve("registry.opentofu.org/hashicorp/aws", func() tfprotov5.ProviderServer { return p })
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "provider:", err)
		os.Exit(1)
	}
}

// provider implements the parts of the protocol that plan, apply and test need.
type provider struct {
	tfprotov5.ProviderServer
	resources, data map[string]*tfprotov5.Schema
	replaces        map[string][]string // by resource, the arguments that force replacement when they change
	counter         atomic.Int64
}

func (p *provider) GetMetadata(context.Context, *tfprotov5.GetMetadataRequest) (*tfprotov5.GetMetadataResponse, error) {
	r := &tfprotov5.GetMetadataResponse{ServerCapabilities: &tfprotov5.ServerCapabilities{}}
	for name := range p.resources {
		r.Resources = append(r.Resources, tfprotov5.ResourceMetadata{TypeName: name})
	}
	for name := range p.data {
		r.DataSources = append(r.DataSources, tfprotov5.DataSourceMetadata{TypeName: name})
	}
	return r, nil
}

func (p *provider) GetProviderSchema(context.Context, *tfprotov5.GetProviderSchemaRequest) (*tfprotov5.GetProviderSchemaResponse, error) {
	config := &tfprotov5.SchemaBlock{
		Attributes: []*tfprotov5.SchemaAttribute{{Name: "region", Type: tftypes.String, Optional: true}},
		BlockTypes: []*tfprotov5.SchemaNestedBlock{{TypeName: "default_tags", Nesting: tfprotov5.SchemaNestedBlockNestingModeList, Block: &tfprotov5.SchemaBlock{
			Attributes: []*tfprotov5.SchemaAttribute{{Name: "tags", Type: tftypes.Map{ElementType: tftypes.String}, Optional: true}},
		}}},
	}
	return &tfprotov5.GetProviderSchemaResponse{
		ServerCapabilities: &tfprotov5.ServerCapabilities{}, Provider: &tfprotov5.Schema{Block: config}, ResourceSchemas: p.resources, DataSourceSchemas: p.data,
	}, nil
}

func (p *provider) GetResourceIdentitySchemas(context.Context, *tfprotov5.GetResourceIdentitySchemasRequest) (*tfprotov5.GetResourceIdentitySchemasResponse, error) {
	return &tfprotov5.GetResourceIdentitySchemasResponse{}, nil
}

func (p *provider) PrepareProviderConfig(_ context.Context, r *tfprotov5.PrepareProviderConfigRequest) (*tfprotov5.PrepareProviderConfigResponse, error) {
	return &tfprotov5.PrepareProviderConfigResponse{PreparedConfig: r.Config}, nil
}

func (p *provider) ConfigureProvider(context.Context, *tfprotov5.ConfigureProviderRequest) (*tfprotov5.ConfigureProviderResponse, error) {
	return &tfprotov5.ConfigureProviderResponse{}, nil
}

func (p *provider) StopProvider(context.Context, *tfprotov5.StopProviderRequest) (*tfprotov5.StopProviderResponse, error) {
	return &tfprotov5.StopProviderResponse{}, nil
}

func (p *provider) ValidateResourceTypeConfig(context.Context, *tfprotov5.ValidateResourceTypeConfigRequest) (*tfprotov5.ValidateResourceTypeConfigResponse, error) {
	return &tfprotov5.ValidateResourceTypeConfigResponse{}, nil
}

func (p *provider) ValidateDataSourceConfig(context.Context, *tfprotov5.ValidateDataSourceConfigRequest) (*tfprotov5.ValidateDataSourceConfigResponse, error) {
	return &tfprotov5.ValidateDataSourceConfigResponse{}, nil
}

func (p *provider) UpgradeResourceState(_ context.Context, r *tfprotov5.UpgradeResourceStateRequest) (*tfprotov5.UpgradeResourceStateResponse, error) {
	kind := p.resources[r.TypeName].ValueType()
	v, err := r.RawState.Unmarshal(kind)
	if err != nil {
		return nil, err
	}
	state, err := tfprotov5.NewDynamicValue(kind, v)
	return &tfprotov5.UpgradeResourceStateResponse{UpgradedState: &state}, err
}

func (p *provider) ReadResource(_ context.Context, r *tfprotov5.ReadResourceRequest) (*tfprotov5.ReadResourceResponse, error) {
	return &tfprotov5.ReadResourceResponse{NewState: r.CurrentState, Private: r.Private}, nil
}

func (p *provider) PlanResourceChange(_ context.Context, r *tfprotov5.PlanResourceChangeRequest) (*tfprotov5.PlanResourceChangeResponse, error) {
	s := p.resources[r.TypeName]
	before, err := r.PriorState.Unmarshal(s.ValueType())
	if err != nil || !before.IsNull() { // keep the values that were invented earlier
		response := &tfprotov5.PlanResourceChangeResponse{PlannedState: r.ProposedNewState}
		for _, name := range p.replaces[r.TypeName] { // OpenTofu drops those that have not changed
			response.RequiresReplace = append(response.RequiresReplace, tftypes.NewAttributePath().WithAttributeName(name))
		}
		return response, err
	}
	planned, err := p.fill(s, r.ProposedNewState, func(string, tftypes.Type) any { return tftypes.UnknownValue })
	return &tfprotov5.PlanResourceChangeResponse{PlannedState: planned}, err
}

func (p *provider) ApplyResourceChange(_ context.Context, r *tfprotov5.ApplyResourceChangeRequest) (*tfprotov5.ApplyResourceChangeResponse, error) {
	state, err := p.fill(p.resources[r.TypeName], r.PlannedState, p.fakeValue)
	return &tfprotov5.ApplyResourceChangeResponse{NewState: state}, err
}

func (p *provider) ReadDataSource(_ context.Context, r *tfprotov5.ReadDataSourceRequest) (*tfprotov5.ReadDataSourceResponse, error) {
	state, err := p.fill(p.data[r.TypeName], r.Config, p.fakeValue)
	return &tfprotov5.ReadDataSourceResponse{State: state}, err
}

// fill sets each computed attribute that has no value yet.
func (p *provider) fill(s *tfprotov5.Schema, from *tfprotov5.DynamicValue, value func(name string, kind tftypes.Type) any) (*tfprotov5.DynamicValue, error) {
	v, err := from.Unmarshal(s.ValueType())
	if err != nil || v.IsNull() { // the resource is being destroyed
		return from, err
	}
	parts := map[string]tftypes.Value{}
	if err := v.As(&parts); err != nil {
		return nil, err
	}
	for _, a := range s.Block.Attributes {
		if old := parts[a.Name]; a.Computed && (old.IsNull() || !old.IsKnown()) {
			parts[a.Name] = tftypes.NewValue(a.Type, value(a.Name, a.Type))
		}
	}
	filled, err := tfprotov5.NewDynamicValue(s.ValueType(), tftypes.NewValue(s.ValueType(), parts))
	return &filled, err
}

// fakeValue invents the value that AWS would return for an attribute.
func (p *provider) fakeValue(name string, kind tftypes.Type) any {
	n := p.counter.Add(1)
	stringList := func(words ...string) (list []tftypes.Value) {
		for _, w := range words {
			list = append(list, tftypes.NewValue(tftypes.String, w))
		}
		return list
	}
	switch {
	case name == "supported_architectures":
		return stringList("arm64")
	case name == "burstable_performance_supported":
		return true
	case name == "default_vcpus":
		return 2
	case name == "value": // of a quota
		return 32
	case name == "id" || name == "key_name": // OpenTofu starts a new process for each plan and apply
		return name + "-" + rand.Text()
	case !kind.Is(tftypes.String): // zones
		return stringList("zone-d", "zone-b", "zone-a", "zone-c")
	case strings.HasSuffix(name, "_ip"):
		return fmt.Sprintf("192.0.2.%d", n%250+1)
	}
	return fmt.Sprintf("%s-%d", name, n)
}
