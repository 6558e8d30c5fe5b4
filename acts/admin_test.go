package acts

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

// sharedSite is a running service in which ann has the acts 1 and 2, and bob 3 and 4. The odd ones
// are in the category green, and the even ones in blue.
type sharedSite struct {
	url      string
	ann, bob sessionClient
}

// startSharedSite also fills the service's caches.
func startSharedSite(t *testing.T, c Config) sharedSite {
	t.Helper()
	url := startServer(t, newTestService(t, c)).URL
	site := sharedSite{url, signUp(t, url, "ann"), signUp(t, url, "bob")}
	categories := []string{"blue", "green"}
	for _, name := range categories {
		site.ann.expect(t, "POST", "/api/v1/categories", toJSON([]string{name}), "", 201, "{}")
	}

	for id, name := range map[int]string{1: "ann", 2: "ann", 3: "bob", 4: "bob"} {
		author := map[string]sessionClient{"ann": site.ann, "bob": site.bob}[name]
		body := actJSON(id, map[string]any{"username": name, "categoryName": categories[id%2]})
		author.expect(t, "POST", "/api/v1/acts", body, "", 201, "{}")
	}

	site.expectActs(t, c, 1, 2, 3, 4)
	return site
}

// expectActs checks the images, the lists, the count and the stored photos.
func (s sharedSite) expectActs(t *testing.T, c Config, want ...int) {
	t.Helper()
	_, green, _ := doRequest(t, s.url, "GET", "/api/v1/categories/green/acts", "")
	_, blue, _ := doRequest(t, s.url, "GET", "/api/v1/categories/blue/acts", "")

	for id := 1; id <= 4; id++ {
		status, _, _ := doRequest(t, s.url, "GET", fmt.Sprintf("/api/v1/acts/%d/image", id), "")
		listed := strings.Contains(green+blue, fmt.Sprintf(`"actId":%d,`, id))
		if exists := slices.Contains(want, id); (status == 200) != exists || listed != exists {
			t.Errorf("act %d: image %d, listed %t; want only the acts %v", id, status, listed, want)
		}
	}

	s.bob.expect(t, "GET", "/api/v1/acts/count", "", "", 200, fmt.Sprintf("[%d]", len(want)))
	if photos := listPhotoFiles(t, c.Data); len(photos) != len(want) {
		t.Errorf("%d photos are stored, want %d", len(photos), len(want))
	}
}

func openTestAdmin(t *testing.T, c Config) *Admin {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	admin, err := OpenAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { admin.Close() })
	return admin
}

func testDeleteUserWithActs(t *testing.T, c Config) {
	site := startSharedSite(t, c)
	site.bob.expect(t, "DELETE", "/api/v1/users/ann?acts=delete", "", "", 403, "username")
	site.ann.expect(t, "DELETE", "/api/v1/users/ann?acts=remove", "", "", 400, "expected delete")
	site.expectActs(t, c, 1, 2, 3, 4)

	site.ann.expect(t, "DELETE", "/api/v1/users/ann?acts=delete", "", "", 200, "{}")
	site.expectActs(t, c, 3, 4)
	signUp(t, site.url, "ann")
}

func TestUsersServiceRefusesToDeleteActs(t *testing.T) {
	ann := signUp(t, startServer(t, newTestService(t, Config{Data: t.TempDir(), Serve: ServeUsers})).URL, "ann")
	ann.expect(t, "DELETE", "/api/v1/users/ann?acts=delete", "", "", 501, "separate service")
	ann.expect(t, "GET", "/api/v1/users", "", "", 200, "ann")
}

func testAdminRemoves(t *testing.T, c Config) {
	ctx, site := t.Context(), startSharedSite(t, c)
	admin := openTestAdmin(t, c)

	expectError(t, "remove an act", admin.RemoveAct(ctx, 1), nil)
	site.expectActs(t, c, 2, 3, 4)

	if actsRemain, err := admin.RemoveUser(ctx, "ann"); !actsRemain || err != nil {
		t.Errorf("RemoveUser = %t, %v; want her act to remain", actsRemain, err)
	}
	site.ann.expect(t, "POST", "/api/v1/categories", `["red"]`, "", 401, "sign in")
	site.expectActs(t, c, 2, 3, 4)

	if removedUser, n, err := admin.RemoveUserAndActs(ctx, "ann"); removedUser || n != 1 || err != nil {
		t.Errorf("RemoveUserAndActs of a deleted user = %t, %d, %v; want only one act", removedUser, n, err)
	}
	site.expectActs(t, c, 3, 4)

	if n, err := admin.RemoveCategory(ctx, "green"); n != 1 || err != nil {
		t.Errorf("RemoveCategory = %d, %v; want one act", n, err)
	}
	site.expectActs(t, c, 4)

	if removedUser, n, err := admin.RemoveUserAndActs(ctx, "bob"); !removedUser || n != 1 || err != nil {
		t.Errorf("RemoveUserAndActs = %t, %d, %v; want the user and one act", removedUser, n, err)
	}
	site.expectActs(t, c)
}

func testAdminResetsPassword(t *testing.T, c Config) {
	site := startSharedSite(t, c)
	for range maxAttemptsPerName {
		expectSignIn(t, site.url, "ann", sentPassword("forgotten"), 403)
	}

	password, err := openTestAdmin(t, c).ResetPassword(t.Context(), "ann")
	if err != nil {
		t.Fatal(err)
	}

	site.ann.expect(t, "GET", "/api/v1/sessions", "", "", 200, `{"accounts":true}`)
	site.bob.expect(t, "GET", "/api/v1/sessions", "", "", 200, "bob")
	expectSignIn(t, site.url, "ann", testPassword, 403)
	expectSignIn(t, site.url, "ann", sentPassword(password), 201)
}
