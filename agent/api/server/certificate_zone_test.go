package server

import (
	"errors"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestFirstKeyForANameInAZoneNeedsAnAdmin(t *testing.T) {
	mounting := func(host string) appspec.Spec {
		return appspec.Spec{Name: "mail", Certificates: []appspec.CertificateMount{{Host: host, Target: "/tls"}}}
	}
	v := &fsm.State{Services: []fsm.Service{{Name: "mail", Spec: mounting("mail.example.com")}}}
	v.DNS.Login.Zones = []fsm.DNSZone{{Name: "example.com"}}
	v.Certificates = []fsm.Certificate{{Names: []string{"*.corp.example"}}}

	deployer := api.Identity{Role: fsm.RoleDeploy}
	for _, c := range []struct {
		caller api.Identity
		host   string
		want   error
	}{
		{deployer, "Bank.example.com", api.ErrForbidden},
		{deployer, "*.example.com", api.ErrForbidden},
		{deployer, "x.corp.example", api.ErrForbidden},
		{deployer, "mail.example.com", nil},
		{deployer, "mail.example.org", nil},
		{api.Identity{Role: fsm.RoleAdmin}, "bank.example.com", nil},
		{api.Identity{Role: fsm.RoleDeploy, Projects: "shop"}, "shop.example.com", nil},
	} {
		if err := checkZoneKeys(v, c.caller, mounting(c.host)); !errors.Is(err, c.want) {
			t.Errorf("%s for %+v: error = %v, want %v", c.host, c.caller, err, c.want)
		}
	}
}
