package server

import (
	"net/http"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestProjectFilter(t *testing.T) {
	v, all := &fsm.State{}, api.Status{}
	for _, x := range [][]string{{"blog", "blog"}, {"loose", ""}, {"moved", "shop", "blog"}, {"web", "shop"}} {
		sv := fsm.Service{Name: x[0]}
		for _, project := range x[1:] {
			sv.Revisions = append(sv.Revisions, fsm.Revision{Spec: appspec.Spec{Project: project}})
		}
		v.Services, all.Services = append(v.Services, sv), append(all.Services, api.ServiceStatus{Name: sv.Name})
		all.Impaired = append(all.Impaired, api.Impairment{What: "service", Subject: sv.Name})
	}
	all.Impaired = append(all.Impaired, api.Impairment{What: "engine", Subject: "blog"})
	for want, projects := range map[string][]string{
		"blog loose moved web": nil, "": {}, "moved web": {"shop"}, "loose": {""}, "blog loose moved": {"", "blog"},
	} {
		var r *http.Request
		c := clientOfHandler(func(_ http.ResponseWriter, sent *http.Request) { r = sent })
		if err := c.Healthy(api.WithProjects(t.Context(), projects)); err != nil {
			t.Fatal(err)
		}
		s, names := filterOf(r, v).status(all), []string(nil)
		for _, sv := range s.Services {
			names = append(names, sv.Name)
		}
		if strings.Join(names, " ") != want || len(s.Impaired) != len(names)+1 {
			t.Errorf("projects %q: services = %q, impaired = %v; want %q, and the engine too",
				projects, names, s.Impaired, want)
		}
	}
}
