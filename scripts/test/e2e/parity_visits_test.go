package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"orch/scripts/testkit/testcluster"
)

const (
	visitorPassword = "a long test password"
	djangoHost      = "notes.test"
)

// numberedLines returns a text of 16 bytes for each line.
func numberedLines(count int) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, "%15d\n", i)
	}
	return text.String()
}

func visitWordPress(v *visitor) {
	const site = "http://localhost:8080" // WordPress calls itself under this name, which must not lead to another host
	v.send(http.StatusFound, http.MethodGet, site+"/", "")
	v.post(http.StatusOK, site+"/wp-admin/install.php?step=2", url.Values{
		"weblog_title": {"Blog"}, "user_name": {"admin"}, "admin_email": {"admin@example.com"},
		"admin_password": {visitorPassword}, "admin_password2": {visitorPassword},
	}).find(`(Success!)`)

	v.get(site + "/wp-login.php")
	v.post(http.StatusFound, site+"/wp-login.php", url.Values{"log": {"admin"}, "pwd": {visitorPassword}})
	v.getClientView(site + "/client.php")

	nonce := v.get(site + "/wp-admin/admin-ajax.php?action=rest-nonce").body
	post := url.Values{"title": {"First post"}, "status": {"publish"}}
	v.post(http.StatusCreated, site+"/?rest_route=/wp/v2/posts", post, "X-WP-Nonce", nonce)
	v.get(site + "/").find(`(First post)`)

	file := numberedLines(1_200_000)
	media := v.send(http.StatusCreated, http.MethodPost, site+"/?rest_route=/wp/v2/media", file, "X-WP-Nonce", nonce,
		"Content-Type", "text/plain", "Content-Disposition", "attachment; filename=notes.txt")
	v.download(site+strings.ReplaceAll(media.find(`"source_url":"[^"]*8080([^"]+)"`), `\`, ""), file)

	v.getStatic(site + "/wp-includes/css/dashicons.css")
	v.head(site + "/")
	v.send(http.StatusNotFound, http.MethodGet, site+"/?p=999", "")
}

func visitRedmine(v *visitor) {
	const site = "http://tracker.test:3000"
	withToken := func(path string, form url.Values) url.Values {
		form.Set("authenticity_token", v.get(site+path).find(`name="csrf-token" content="([^"]+)"`))
		return form
	}

	v.post(http.StatusFound, site+"/login", withToken("/login", url.Values{
		"username": {"admin"}, "password": {"admin"},
	}))
	v.post(http.StatusFound, site+"/my/password", withToken("/my/password", url.Values{
		"password": {"admin"}, "new_password": {visitorPassword}, "new_password_confirmation": {visitorPassword},
	}))
	v.getClientView(site + "/client")

	v.post(http.StatusFound, site+"/projects", withToken("/projects/new", url.Values{
		"project[name]": {"Shop"}, "project[identifier]": {"shop"},
	}))
	file := numberedLines(250_000) // Redmine accepts 5 MiB
	issue := withToken("/projects/shop/issues/new", url.Values{"issue[subject]": {"First issue"}})
	v.upload(site+"/projects/shop/issues", issue, "attachments[1][file]", file)
	v.download(site+v.get(site+"/issues/1").find(`href="(/attachments/download/[^"]+)"`), file)

	v.getStatic(site + "/stylesheets/application.css")
	v.head(site + "/projects/shop")
	v.send(http.StatusNotFound, http.MethodGet, site+"/issues/999", "")
}

// visitDjango uses both ports of nginx, because orch proxies one as HTTP and relays the other as TCP.
func visitDjango(v *visitor) {
	const plain, site = "http://" + djangoHost, "https://" + djangoHost
	withToken := func(path string, form url.Values) url.Values {
		form.Set("csrfmiddlewaretoken", v.get(site+path).find(`name="csrfmiddlewaretoken" value="([^"]+)"`))
		return form
	}

	v.send(http.StatusMovedPermanently, http.MethodGet, plain+"/admin/", "")
	v.send(http.StatusFound, http.MethodGet, site+"/admin/", "")
	v.post(http.StatusFound, site+"/admin/login/", withToken("/admin/login/", url.Values{
		"username": {"admin"}, "password": {visitorPassword}, "next": {"/admin/"},
	}))

	const add, lines = "/admin/notes/note/add/", 1_200_000
	file := numberedLines(lines)
	v.upload(site+add, withToken(add, url.Values{"title": {"First note"}}), "attachment", file)
	awaitCeleryTask(v, site+"/api/notes")
	v.get(site + "/api/notes").compareBody().find(fmt.Sprintf(`"lines": (%d)`, lines))

	for _, origin := range []string{plain, site} {
		v.download(origin+"/media/notes.txt", file)
		v.getClientView(origin + "/api/client")
		v.getStatic(origin + "/static/admin/css/base.css")
		v.head(origin + "/api/notes")
		v.send(http.StatusNoContent, http.MethodDelete, origin+"/api/notes/1", "").compareBody()
	}
	v.send(http.StatusNotFound, http.MethodGet, site+"/missing", "")
}

// awaitCeleryTask records nothing, because the number of its requests varies.
func awaitCeleryTask(v *visitor, notes string) {
	err := testcluster.Poll(stepContext(v.t, v.ctx, time.Minute), time.Second, func() error {
		_, body, err := v.fetch(http.MethodGet, notes, "")
		if strings.Contains(body, `"lines": null`) {
			return fmt.Errorf("the worker has not counted the lines: %s", body)
		}
		return err
	})
	if err != nil {
		v.t.Errorf("%s: %v", v.name, err)
	}
}
