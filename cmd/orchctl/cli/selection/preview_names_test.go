package selection

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm"
)

// A change of these names would orphan the previews of every pipeline.
func TestDerivedPreviewNamesNeverChange(t *testing.T) {
	for _, c := range []struct{ parent, branch, want string }{
		{"staging", "pr-12", "pr-12"},
		{"staging", "feature-login", "feature-login"},
		{"staging", "feature/Login", "feature-login-48fad0826e"},
		{"staging", "feature/login", "feature-login-df7c7aeb35"},
		{"staging", "Feature_Login", "feature-login-37ce17fa5d"},
		{"staging", "-fix--it-", "fix-it-49e5f92bed"},
		{"staging", "größe", "gr-e-d353a2671b"},
		{"staging", "日本語", "77710aedc7"},
		{"staging", "dependabot/npm_and_yarn/vite-5.1", "dependabot-npm-and-y-d062f6ff9d"},
		{"staging", "dependabot/npm_and_yarn/vite-5.2", "dependabot-npm-and-y-6e17c2cc85"},
		{"staging", strings.Repeat("a", 55), strings.Repeat("a", 55)},
		{"staging", strings.Repeat("a", 56), strings.Repeat("a", 20) + "-b35439a4ac"},
		{strings.Repeat("p", 43), "feature/Login", "feature-48fad0826e"},
		{strings.Repeat("p", 52), "feature/Login", "48fad0826e"},
	} {
		if got := derivePreviewName(c.parent, c.branch); got != c.want {
			t.Errorf("%q of %s = %q, want %q", c.branch, c.parent, got, c.want)
		}
	}
}

func TestPreviewNameIsPrintedOnlyIfDerived(t *testing.T) {
	var out strings.Builder
	if PreviewName(&out, "staging", "pr-12"); out.Len() > 0 {
		t.Errorf("output for a valid name = %q, want none", &out)
	}
	name := PreviewName(&out, "staging", "a\x1b[2J")
	if want := `branch "a\x1b[2J" is preview ` + name + " (-p staging-" + name + ")\n"; out.String() != want {
		t.Errorf("output = %q, want %q", &out, want)
	}
}

// longestParent leaves room for the hash alone.
const longestParent = 52

var hostRE = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.example$`)

// putPreview returns why the state machine refuses a preview, or nil.
func putPreview(t rapid.TB, parent, name string) error {
	store := fsm.NewStore()
	for i, c := range []fsm.Command{
		fsm.InitCluster{ClusterID: "c", Level: fsm.NewestLevel},
		fsm.PutProject{Name: parent, Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "a.example"}}},
		fsm.PutPreview{Parent: parent, Name: name, Expires: 1 << 50},
	} {
		data, err := fsm.Encode(1, c)
		if err != nil {
			t.Fatal(err)
		}
		if err, refused := store.Apply(uint64(i+1), 1, data).(error); refused {
			return err
		}
	}
	return nil
}

func checkDerivedNames(t rapid.TB, parent, branch, other string) {
	name := derivePreviewName(parent, branch)
	if err := putPreview(t, parent, name); err != nil {
		t.Fatalf("%q of %s = %q: %v", branch, parent, name, err)
	}
	if name != branch && putPreview(t, parent, branch) == nil {
		t.Fatalf("the valid name %q of %s became %q", branch, parent, name)
	}
	if again := derivePreviewName(parent, name); again != name {
		t.Fatalf("the derived name %q became %q", name, again)
	}
	if other != branch && other != name && derivePreviewName(parent, other) == name &&
		derivePreviewName(parent, other) != branch {
		t.Fatalf("%q and %q of %s both became %q", branch, other, parent, name)
	}
	for _, service := range []string{"", "api"} {
		if host := (fsm.Preview{Parent: parent, Name: name}).Host(service, "example"); !hostRE.MatchString(host) {
			t.Fatalf("%q of %s has the invalid host %q", branch, parent, host)
		}
	}
}

func TestDerivedPreviewNamesAreValidAndDistinct(t *testing.T) {
	branches := rapid.OneOf(rapid.StringN(1, -1, -1), rapid.StringMatching(`[a-z0-9-]{1,70}`),
		rapid.StringMatching(`[a-cA-C0-9/_.-]{1,70}`))
	rapid.Check(t, func(t *rapid.T) {
		parent := strings.Repeat("p", rapid.IntRange(1, longestParent).Draw(t, "parent"))
		branch := branches.Draw(t, "branch")
		for _, other := range []string{strings.ToLower(branch), strings.ReplaceAll(branch, "/", "-"), branch + "x"} {
			checkDerivedNames(t, parent, branch, other)
		}
	})
}

func FuzzDerivePreviewName(f *testing.F) {
	f.Add(uint8(6), "feature/Login", "feature/login")
	f.Add(uint8(51), "日本語", "\xff")
	f.Add(uint8(50), strings.Repeat("a-", 40)+"a", strings.Repeat("a-", 40)+"b")
	f.Fuzz(func(t *testing.T, length uint8, branch, other string) {
		checkDerivedNames(t, strings.Repeat("p", 1+int(length)%longestParent), branch, other)
	})
}
