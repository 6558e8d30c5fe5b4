package export

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planSettings adds what the cluster has not set itself. A rehearsal gets nothing that reaches out.
func (p *restorePlan) planSettings() {
	v, real := p.before, !p.request.Rehearse
	add := func(step *[]fsm.Command, wanted bool, what string, c fsm.Command) {
		if !wanted {
			return
		}
		if err := p.try(c); err != nil {
			p.warn("%s cannot return: %v", what, err)
			return
		}
		*step, p.report.Settings = append(*step, c), append(p.report.Settings, what)
	}

	p.exports = p.beginsExports()
	if p.exports {
		p.report.Settings = append(p.report.Settings, "exports to this repository")
	}

	for _, r := range p.Registries {
		_, exists := v.Registry(r.Host)
		add(&p.prepare, !exists, "the login at "+r.Host, fsm.PutRegistry{Host: r.Host, User: r.User, Secret: r.Secret, By: p.by})
	}

	for _, c := range p.Certificates {
		current, _ := v.Certificate(c.Names...)
		wanted := current.Pair.Key == "" && p.needsCertificate(c)
		add(&p.settings, wanted, "the certificate for "+strings.Join(c.Names, " "), fsm.RestoreCertificate{Certificate: c, By: p.by})
	}

	add(&p.settings, real && p.DNS.Token != "" && v.DNS.Login.Token == "", "the DNS login", fsm.SetDNSLogin{Login: p.DNS, By: p.by})
	add(&p.settings, real && p.ACME.Directory != "" && v.ACME.Directory == "", "the ACME account", fsm.SetACME{ACME: p.ACME, By: p.by})

	hosts := slices.DeleteFunc(slices.Clone(p.PublicAPI.Hosts), func(host string) bool { // those of the old machines
		_, err := netip.ParseAddrPort(host)
		return err == nil || !real
	})
	add(&p.settings, p.PublicAPI.Enabled && !v.PublicAPI.Enabled, "the API on port 443", fsm.SetPublicAPI{Enabled: true, Hosts: hosts, By: p.by})
	add(&p.settings, p.WireGuard && v.WireGuard.Mode == "", "WireGuard", fsm.SetWireGuard{Mode: fsm.WireGuardOn, By: p.by})

	for _, t := range p.Targets {
		exists := slices.ContainsFunc(v.Notifications.Targets, func(other fsm.NotifyTarget) bool { return other.Name == t.Name })
		add(&p.targets, real && !exists, "the notification target "+t.Name,
			fsm.AddNotifyTarget{Name: t.Name, Format: t.Format, URL: t.URL, SigningSecret: t.SigningSecret, By: p.by})
	}
}

// beginsExports reports whether the restore turns exports on, as the old cluster had them.
func (p *restorePlan) beginsExports() bool {
	wasExporting := !p.exported.IsZero() && !p.stale
	if p.request.Rehearse || !wasExporting {
		return false
	}
	repository := p.before.BackupRepository
	if repository == nil {
		return true
	}
	return !repository.Export && len(p.services)+len(p.restores) > 0
}

// needsCertificate reports whether a certificate of the source is still of use.
func (p *restorePlan) needsCertificate(c fsm.Certificate) bool {
	inUse := c.Uploaded || c.Requested || p.servesHost(c)
	return inUse && max(c.Pair.Until, c.Fallback.Until) > time.Now().UnixMilli()
}

func (p *restorePlan) servesHost(c fsm.Certificate) bool {
	return slices.ContainsFunc(p.Services, func(s exportedService) bool {
		return slices.ContainsFunc(s.Spec.AllHosts(), func(host string) bool {
			return c.Covers(appspec.NormalHost(host))
		})
	})
}
