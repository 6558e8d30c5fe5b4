package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/miekg/dns"
	"github.com/zclconf/go-cty/cty"
	"golang.org/x/sync/errgroup"
)

// fakeRoute53 serves the records that deploy/aws/dns.tf creates and is the machines' DNS server. It
// resolves no other names, because the network has no internet access.
type fakeRoute53 struct{ records []dnsRecord }

// dnsRecord is the aws_route53_record of one machine.
type dnsRecord struct {
	Name   string   `hcl:"name"`
	Type   string   `hcl:"type"`
	TTL    uint32   `hcl:"ttl"`
	Values []string `hcl:"records"`
	Rest   hcl.Body `hcl:",remain"`

	check *healthCheck
}

// newFakeRoute53 evaluates dns.tf for a domain and the public addresses of the machines.
func newFakeRoute53(source []byte, domain string, public []string) (*fakeRoute53, error) {
	file, diags := hclsyntax.ParseConfig(source, "dns.tf", hcl.InitialPos)
	if diags.HasErrors() {
		return nil, diags
	}
	addresses := map[string]cty.Value{}
	for i, ip := range public {
		addresses[fmt.Sprint("n", i+1)] = cty.StringVal(ip)
	}
	f := &fakeRoute53{}
	for key, ip := range addresses {
		evalCtx := &hcl.EvalContext{Variables: map[string]cty.Value{
			"var":   cty.ObjectVal(map[string]cty.Value{"domain": cty.StringVal(domain)}),
			"local": cty.ObjectVal(map[string]cty.Value{"public": cty.MapVal(addresses)}),
			"each":  cty.ObjectVal(map[string]cty.Value{"key": cty.StringVal(key), "value": ip}),
		}}
		r := dnsRecord{check: &healthCheck{}}
		if err := errors.Join(decodeResource(file, "aws_route53_health_check", evalCtx, r.check), decodeResource(file, "aws_route53_record", evalCtx, &r)); err != nil {
			return nil, err
		}
		f.records = append(f.records, r)
	}
	return f, nil
}

// decodeResource decodes the only resource of the given type.
func decodeResource(file *hcl.File, kind string, evalCtx *hcl.EvalContext, into any) error {
	for _, b := range file.Body.(*hclsyntax.Body).Blocks {
		if slices.Contains(b.Labels, kind) {
			if diags := gohcl.DecodeBody(b.Body, evalCtx, into); diags.HasErrors() {
				return diags
			}
			return nil
		}
	}
	return fmt.Errorf("dns.tf has no %s", kind)
}

// run serves DNS on port 53 and runs the health checks until ctx is done.
func (f *fakeRoute53) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, r := range f.records {
		g.Go(func() error { r.check.run(ctx, get); return nil })
	}
	for _, network := range []string{"udp", "tcp"} {
		server := &dns.Server{Addr: ":53", Net: network, Handler: f}
		g.Go(server.ListenAndServe)
		context.AfterFunc(ctx, func() { server.Shutdown() })
	}
	return g.Wait()
}

// ServeDNS responds with the healthy addresses in random order, or with all addresses if none is
// healthy.
func (f *fakeRoute53) ServeDNS(w dns.ResponseWriter, q *dns.Msg) {
	m := new(dns.Msg).SetReply(q)
	m.RecursionAvailable = true
	if len(q.Question) == 1 {
		m.Answer, m.Rcode = f.lookup(q.Question[0])
	}
	w.WriteMsg(m)
}

func (f *fakeRoute53) lookup(q dns.Question) (records []dns.RR, code int) {
	var all, healthy []dns.RR
	code = dns.RcodeNameError
	for _, r := range f.records {
		if !strings.EqualFold(dns.Fqdn(r.Name), q.Name) {
			continue
		}
		code = dns.RcodeSuccess
		if dns.TypeToString[q.Qtype] != r.Type {
			continue
		}
		for _, value := range r.Values {
			a := &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass, Ttl: r.TTL}, A: net.ParseIP(value)}
			if all = append(all, a); r.check.healthy() {
				healthy = append(healthy, a)
			}
		}
	}
	if len(healthy) == 0 {
		healthy = all
	}
	rand.Shuffle(len(healthy), func(i, j int) { healthy[i], healthy[j] = healthy[j], healthy[i] })
	return healthy, code
}
