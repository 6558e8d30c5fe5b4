package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"orch/scripts/testkit/testcluster"
)

// ciFixture makes an application's repository, a release, and stand-ins for gh and ssh.
const ciFixture = `mkdir app release tools secrets
cp "$ORCHCTL" "release/orchctl_linux_$(dpkg --print-architecture)"
(cd release && sha256sum orchctl_* >SHA256SUMS)
cat >tools/gh <<'END'
#!/bin/sh
case "$1 $2" in
'secret set') cat >"../secrets/$5.$3" ;;
'pr view') echo 'Coverage: 80%' ;;
*) echo "gh $*" ;;
esac
END
printf '#!/bin/sh\necho "no such machine" >&2; exit 255\n' >tools/ssh
chmod +x tools/*
cd app
echo WORD=production >production.env
echo WORD=preview >preview.env
echo "FROM $IMAGE" >Dockerfile
printenv CACHE_FILE >compose.ci.yaml
cat >compose.yaml <<END
services:
  web:
    image: $IMAGE-app
    pull_policy: build
    build: .
    command: [serve, "\${WORD}"]
    expose: [8000]
    volumes: ["data:/data"]
    stop_grace_period: 1s
    x-orch: {hosts: [shop.example.com], rollout: {steady: 100ms, healthy_within: 5m}}
volumes: {data: {}}
END`

// TestCIWorkflow runs the commands of docs/ci.md, and the shell steps of its workflow for each event.
func TestCIWorkflow(t *testing.T) {
	runParallel(t)
	image, root := testdataImage(t, "owner"), t.TempDir()
	t.Cleanup(func() { // the builds inherit the label of this test's image
		ids, _ := testcluster.Docker(context.Background(), "images", "-q", "--filter", "label=test="+image)
		testcluster.Docker(context.Background(), append([]string{"rmi", "-f"}, strings.Fields(ids)...)...)
	})
	c, ctx := startClusterWith(t, 1, "", func(n *testcluster.Node) {
		n.ExtraArgs = []string{"--tls-addr=" + net.JoinHostPort(n.IP, tlsPort())}
	})
	read := func(path string) string {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	path := root + "/tools:" + os.Getenv("PATH")
	shell := func(dir, script string, env ...string) string {
		t.Helper()
		cmd := exec.CommandContext(ctx, "bash", "-e", "-c", script)
		cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + root, "PATH=" + path, "DOCKER_HOST=" + os.Getenv("DOCKER_HOST")}, env...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s\n%v: %s", script, err, out)
		}
		return string(out)
	}
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(read("../../../docs/ci.md"), -1)
	var workflow struct {
		Jobs map[string]struct {
			Env   map[string]string
			Steps []struct {
				If, Run string
				Env     map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(blocks[1][1]), &workflow); err != nil {
		t.Fatal(err)
	}
	shell(root, ciFixture, "ORCHCTL="+filepath.Join(binaries.Dir, "orchctl"), "IMAGE="+image, "CACHE_FILE="+blocks[2][1])
	prepared := shell(root+"/app", "set -o pipefail\n"+blocks[0][1],
		"PATH="+binaries.Dir+":"+path, "ORCH_ADDR="+c.Nodes[0].Socket)
	login := regexp.MustCompile(`Password: (\w+)`).FindStringSubmatch(prepared)
	if login == nil {
		t.Fatalf("no password for previews in\n%s", prepared)
	}
	github := httptest.NewServer(http.StripPrefix("/owner/orch/releases/latest/download", http.FileServer(http.Dir(root+"/release"))))
	defer github.Close()

	runJob := func(event, environment, workspace string) (out string) {
		job, temp := workflow.Jobs["deploy"], t.TempDir()
		expressions := strings.NewReplacer("${{ github.event.number }}", "12", "${{ vars.ORCH_REPOSITORY }}", "owner/orch", "${{ steps.buildx.outputs.name }}", "",
			"${{ secrets.ORCH_BUNDLE }}", read(root+"/secrets/"+environment+".ORCH_BUNDLE"), "${{ secrets.APP_ENV }}", read(root+"/secrets/"+environment+".APP_ENV"))
		conditions := map[string]bool{"": true, "github.event_name == 'push'": event == "push",
			"github.event.action == 'closed'": event == "closed", "github.event.action != 'closed'": event != "closed",
			"github.event_name == 'pull_request' && github.event.action != 'closed'": event == "opened"}
		for _, step := range job.Steps {
			if runs, known := conditions[step.If]; !known {
				t.Fatalf("the test cannot evaluate %q", step.If)
			} else if !runs || step.Run == "" {
				continue
			}
			added, _ := os.ReadFile(temp + "/path") // absent before the first step
			env := []string{"PATH=" + strings.ReplaceAll(string(added), "\n", ":") + path, "RUNNER_TEMP=" + temp, "GITHUB_SHA=abc",
				"GITHUB_SERVER_URL=" + github.URL, "GITHUB_PATH=" + temp + "/path", "GITHUB_ENV=" + temp + "/env"}
			for _, variables := range []map[string]string{job.Env, step.Env} {
				for name, value := range variables {
					env = append(env, name+"="+expressions.Replace(value))
				}
			}
			out += shell(workspace, step.Run, env...)
		}
		if info, err := os.Stat(temp + "/app.env"); event != "closed" && (err != nil || info.Mode().Perm() != 0o600) {
			t.Errorf("app.env: %v, %v; want a file that others cannot read", info, err)
		}
		return out
	}
	get := func(host, password string) string {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, c.Nodes[0].URL("/"), nil)
		request.Host = host
		if password != "" {
			request.SetBasicAuth("preview", password)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return fmt.Sprint(response.StatusCode, " ", string(body))
	}

	const host = "pr-12-shop-staging.example.dev"
	runJob("push", "production", root+"/app")
	if out := runJob("opened", "preview", root+"/app"); !regexp.MustCompile(`gh pr comment 12 --body Preview: https?://` + host).MatchString(out) {
		t.Errorf("no comment with the URL in\n%s", out)
	}
	if stranger := get(host, ""); !strings.HasPrefix(stranger, "401") {
		t.Errorf("without the password, the preview serves %q, want status 401", stranger)
	}
	production, preview := get("shop.example.com", ""), get(host, login[1])
	if production != "200 production" || preview != "200 preview" {
		t.Errorf("production serves %q and the preview %q, want the variable of each", production, preview)
	}
	runJob("closed", "preview", t.TempDir())
	production, preview = get("shop.example.com", ""), get(host, login[1])
	if production != "200 production" || !strings.HasPrefix(preview, "404") {
		t.Errorf("after the removal, production serves %q and the preview %q", production, preview)
	}

	// With the packages beside it, the download gets as far as ssh from any directory.
	out := shell(root+"/app", "touch ../release/orch_1.0.0_amd64.deb; chmod +x ../release/orchctl_*; ! ../release/orchctl_* setup root@127.0.0.1")
	if !strings.Contains(out, "no such machine") {
		t.Errorf("setup: %s; want the error of ssh", out)
	}
}
