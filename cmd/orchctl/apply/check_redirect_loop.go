package apply

import "orch/fsm/appspec"

// warnOfRedirectLoops warns of each nginx that gets HTTPS requests as plain HTTP, and acts on its own scheme. It is no
// refusal, because the site may have no certificate, and an application may ignore the scheme.
func (a *applier) warnOfRedirectLoops(file specFile, specs []appspec.Spec) {
	for _, spec := range specs {
		if !spec.Public() || len(spec.Hosts) == 0 {
			continue
		}

		config, _ := readWebConfig(file, spec)
		loop, found := config.FindRedirectLoop()
		if !found {
			continue
		}

		effect := "sets X-Forwarded-Proto to http, so an application that requires HTTPS redirects for ever. " +
			"Replace $scheme with $http_x_forwarded_proto"
		if loop.IsRedirect {
			effect = "redirects them to HTTPS for ever. Remove that line, because orch redirects to HTTPS itself"
		}
		a.warnOfData("service %s gets HTTPS requests as plain HTTP, and %s:%d %s",
			spec.NameInFile(), loop.File, loop.Line, effect)
	}
}
