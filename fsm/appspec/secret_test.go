package appspec

import "testing"

func TestMapSecretsConvertsEachValueOnACopy(t *testing.T) {
	s := Spec{SecretEnv: map[string]string{"A": "1"}, Files: []File{{Target: "/a", Content: "2"}, {Target: "/b", Content: "3", Secret: true}}}
	got, err := s.MapSecrets(func(key, name, value string) (string, error) { return key + "|" + name + "|" + value, nil })
	if err != nil || got.SecretEnv["A"] != "secret_env.A|A|1" || got.Files[0].Content != "2" || got.Files[1].Content != "files /b|/b|3" {
		t.Errorf("converted spec = %+v, %v; want only the secret values converted", got, err)
	}
	if s.SecretEnv["A"] != "1" || s.Files[1].Content != "3" || !s.HasSecrets() || (Spec{Files: s.Files[:1]}).HasSecrets() {
		t.Errorf("original spec = %+v, want it unchanged and with secrets", s)
	}
}
