package apply_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const webWithData = "services:\n  web: {image: shop, volumes: ['data:/data']}\nvolumes: {data: }\n"

// serveForDirectories returns a cluster, and a function that writes a Compose file into a directory and enters that.
func serveForDirectories(t *testing.T, level int) (*clitest.FakeLeader, func(dir, content string)) {
	l := clitest.ServeFakeLeader(t)
	l.Key = make([]byte, 32)
	clitest.SetLevelTo(t, l, level)
	t.Setenv("ORCH_ADDR", "../run/node1/orchd.sock")

	root, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	return l, func(dir, content string) {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
		t.Chdir(filepath.Join(root, dir))
		clitest.WriteTestFile(t, "compose.yaml", content)
	}
}

// withVolumes returns a file of project shop in which the services a, b and so on each mount one of the volumes.
func withVolumes(keys ...string) string {
	var services, volumes string
	for i, declaration := range keys {
		key, settings, _ := strings.Cut(declaration, " ")
		services += fmt.Sprintf("  %c: {image: x, volumes: ['%s:/data%d']}\n", 'a'+i, key, i)
		volumes += fmt.Sprintf("  %s: %s\n", key, settings)
	}
	return "name: shop\nservices:\n" + services + "volumes:\n" + volumes
}

func TestSecondDirectoryWithTheSameProjectNameIsRefused(t *testing.T) {
	for _, c := range [][3]string{{"магазин1", "блог1", "1"}, {"my.app", "myapp", "myapp"}, {"shop", "Shop", "shop"},
		{"café", "cafè", "caf"}, {"_app", "app", "app"}} {
		t.Run(c[2], func(t *testing.T) {
			l, enter := serveForDirectories(t, fsm.NewestLevel)
			enter(c[0], webWithData)
			clitest.MustRun(t, "apply")
			clitest.WantNoChange(t, l, "compose.yaml")

			enter(c[1], webWithData)
			for _, command := range []string{"apply --yes", "down --volumes --yes", "service rm web --yes",
				"volume rm data --yes", "preview rm pr-1"} {
				clitest.WantRejectedWithoutChange(t, l, command, fmt.Sprintf("that project was applied as %q", c[0]))
			}

			enter(c[1], fmt.Sprintf("name: %q\n", c[2])+webWithData) // as the message says
			clitest.WantNoChange(t, l, "compose.yaml")
			enter(c[0], webWithData)
			clitest.WantNoChange(t, l, "compose.yaml")
		})
	}
}

func TestConvertedProjectKeyIsRefusedToo(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.NewestLevel)
	enter("app", "name: 商店\n"+webWithData)
	clitest.MustRun(t, "apply")

	enter("app", "name: 博客\n"+webWithData)
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", `the name "博客" gives the project name app`)
}

func TestDirectoryThatGivesNoProjectName(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.NewestLevel)
	for dir, want := range map[string]string{
		"商店":                    `the directory "商店" gives no project name`,
		strings.Repeat("a", 68): "is too long for a project name: it has 68 characters, and at most 63",
	} {
		enter(dir, webWithData)
		clitest.WantRejectedWithoutChange(t, l, "apply", want)
		clitest.MustRun(t, "apply", "-p", "shop", "--dry-run")
	}
}

func TestStoredFallbackProjectKeepsWorking(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.ExplicitSettingsLevel)
	enter("商店", webWithData)
	clitest.MustRun(t, "apply", "-p", "orch") // as 1.0.0 did without the flag
	clitest.WantNoChange(t, l, "compose.yaml")

	enter("博客", strings.Replace(webWithData, "shop", "blog", 1))
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", "gives the project name orch, but that project")

	clitest.SetLevelTo(t, l, fsm.SafeDefaultsLevel)
	enter("商店", strings.Replace(webWithData, "shop", "'shop:2'", 1))
	clitest.MustRun(t, "apply", "--yes")
	clitest.WantServices(t, l, "orch/web:data")

	enter("博客", webWithData)
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", `was applied as "商店"`)
}

const shopWithDatabase = "services:\n  web: {image: shop}\n  db: {image: postgres, volumes: ['data:/data']}\n"

// serveStoredProject returns a cluster that had shopWithDatabase in a project before it reached a level.
func serveStoredProject(t *testing.T, project string, level int) (*clitest.FakeLeader, func(dir, services string)) {
	l, enter := serveForDirectories(t, fsm.ExplicitSettingsLevel)
	enterWithVolume := func(dir, services string) { enter(dir, services+"volumes: {data: }\n") }
	enterWithVolume("stored", shopWithDatabase)
	clitest.MustRun(t, "apply", "-p", project)
	clitest.SetLevelTo(t, l, level)
	return l, enterWithVolume
}

func TestStoredProjectRefusesAnotherApplication(t *testing.T) {
	for dir, project := range map[string]string{"My.App": "myapp", "MyApp": "myapp", "博客": "orch"} {
		t.Run(dir, func(t *testing.T) {
			l, enter := serveStoredProject(t, project, fsm.SafeDefaultsLevel)
			for _, services := range []string{
				strings.Replace(shopWithDatabase, "web: {image: shop}", "blog: {image: blog}", 1),
				strings.Replace(shopWithDatabase, "image: shop", "image: blog", 1),
				strings.Replace(shopWithDatabase, "image: shop", "build: {dockerfile_inline: FROM x}", 1),
				"services:\n  blog: {image: blog, volumes: ['data:/data']}\n",
			} {
				enter(dir, services)
				for _, command := range []string{"apply --dry-run", "down --volumes --yes"} {
					clitest.WantRejectedWithoutChange(t, l, command, "gives the project name "+project)
				}
			}
		})
	}
}

func TestStoredProjectAcceptsChangesOfItsApplication(t *testing.T) {
	const worker, tool = "  worker: {image: worker}\n", "  tool: {image: tool, profiles: [tools]}\n"
	for name, services := range map[string]string{
		"no change":       shopWithDatabase,
		"new service":     shopWithDatabase + worker,
		"new tag":         strings.Replace(shopWithDatabase, "shop", "'docker.io/library/shop:2'", 1),
		"variable":        strings.Replace(shopWithDatabase, "shop", "'${NO_REGISTRY-}shop:${NO_TAG-2}'", 1),
		"removed service": strings.Replace(shopWithDatabase, "  web: {image: shop}\n", tool, 1),
		"skipped service": strings.Replace(shopWithDatabase, "shop", "shop, profiles: [web]", 1) + worker,
	} {
		for _, level := range []int{fsm.ExplicitSettingsLevel, fsm.SafeDefaultsLevel} {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				_, enter := serveStoredProject(t, "myapp", level)
				enter("MyApp", services)
				clitest.MustRun(t, "stop", "db")
				clitest.MustRun(t, "apply", "--yes")
				clitest.MustRun(t, "down", "--yes")
				clitest.MustRun(t, "apply", "--yes")
			})
		}
	}
}

func TestDirectoriesKeepSharingAStoredProject(t *testing.T) {
	l, enter := serveStoredProject(t, "shop", fsm.SafeDefaultsLevel)
	other := strings.Replace(shopWithDatabase, "shop", "other", 1)
	enter("Shop", shopWithDatabase)
	clitest.MustRun(t, "apply")

	enter("shop", other)
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", "runs shop as service web")
	enter("shop", shopWithDatabase)
	clitest.MustRun(t, "apply")

	enter("Shop", other) // a directory on record may change anything
	clitest.MustRun(t, "apply", "--yes")
	enter("shop", shopWithDatabase)
	clitest.MustRun(t, "apply", "--yes")
}

func TestMergedVolumesOutlastAnApplyWithoutOneOfThem(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.ExplicitSettingsLevel)
	merged := strings.Replace(withVolumes("app_data", "app-data"), "b: {", "b: {profiles: [b], ", 1)
	enter("shop", strings.Replace(merged, "app-data:/", "app_data:/", 1)) // the specs that 1.0.0 made of merged
	clitest.MustRun(t, "apply", "--profile", "b")
	clitest.SetLevelTo(t, l, fsm.SafeDefaultsLevel)

	enter("shop", merged)
	clitest.MustRun(t, "apply", "--profile", "b")
	clitest.MustRun(t, "apply")
	clitest.MustRun(t, "apply", "--profile", "b")
	clitest.WantServices(t, l, "shop/a:app-data shop/b:app-data")
}

func TestVolumesOfOneFileStayApart(t *testing.T) {
	for _, level := range []int{fsm.ExplicitSettingsLevel, fsm.NewestLevel} {
		l, enter := serveForDirectories(t, level)
		for _, pair := range [][]string{{"app_data", "app-data"}, {"Data", "data"}, {"db.1", "db_1"}, {"_tmp", "tmp"},
			{"data", "other {name: data}"}, {"one {name: x_y}", "two {name: x-y, external: true}"}} {
			enter("shop", withVolumes(pair...))
			clitest.WantRejectedWithoutChange(t, l, "apply", "compose.yaml:4: services.b.volumes[0]: volume")
		}

		enter("shop", withVolumes("one {name: x_y}", "two {name: x_y}")) // one volume under Compose, too
		clitest.MustRun(t, "apply")

		enter("shop", withVolumes("one {name: x_y}", "two {name: x_y}", "x-y"))
		clitest.WantRejectedWithoutChange(t, l, "apply --yes", "volume x-y would share its data with volume one")
		if level >= fsm.SafeDefaultsLevel { // service b runs with that volume, but under the other name
			enter("shop", withVolumes("one {name: x_y}", "x-y"))
			clitest.WantRejectedWithoutChange(t, l, "apply --yes", "volume x-y would share its data with volume one")
		}
	}
}

func TestMergedVolumesKeepWorking(t *testing.T) {
	for _, removeServices := range []bool{false, true} {
		l, enter := serveForDirectories(t, fsm.ExplicitSettingsLevel)
		merged := withVolumes("app_data", "app-data")
		enter("shop", strings.Replace(merged, "app-data:/", "app_data:/", 1)) // the specs that 1.0.0 made of merged
		clitest.MustRun(t, "apply")
		clitest.SetLevelTo(t, l, fsm.SafeDefaultsLevel)

		enter("shop", merged)
		for range 2 { // without and with the record
			if removeServices {
				clitest.MustRun(t, "down", "--yes")
			}
			clitest.MustRun(t, "apply")
			clitest.WantServices(t, l, "shop/a:app-data shop/b:app-data")
		}

		enter("shop", withVolumes("app_data", "app-data", "app.data"))
		clitest.WantRejectedWithoutChange(t, l, "apply --yes", "volume app.data would share its data")
	}
}

func TestNamesOfDifferentFilesStayApart(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.NewestLevel)
	clitest.OpenProjects(t, l, "shop", "blog")
	const file = "name: %s\nservices: {%s: {image: x, volumes: ['files:/%[2]s']}}\nvolumes: {files: {name: %s}}"
	enter("app", fmt.Sprintf(file, "shop", "my_db", "app_data"))
	clitest.MustRun(t, "apply")

	for _, project := range []string{"shop", "blog"} {
		enter("app", fmt.Sprintf(file, project, "web", "app-data"))
		clitest.WantRejectedWithoutChange(t, l, "apply --yes", "would get the data of volume app_data")
	}

	enter("app", fmt.Sprintf(file, "shop", "my-db", "app_data"))
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", "service my-db would replace service my_db")
	clitest.MustRun(t, "apply", "--yes", "--prune")
	clitest.WantNoChange(t, l, "compose.yaml")
}

func TestServicesOfDifferentProfilesStayApart(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.ExplicitSettingsLevel)
	const first, second = "services:\n  my_db: {image: x, profiles: [a]}\n", "  my-db: {image: y, profiles: [b]}\n"
	enter("shop", first+second)

	for _, profiles := range [][2]string{{"a", "b"}, {"b", "a"}} {
		clitest.MustRun(t, "apply", "--profile", profiles[0])
		clitest.MustRun(t, "apply", "--profile", profiles[0])
		clitest.WantRejectedWithoutChange(t, l, "apply --yes --profile "+profiles[1],
			"its name in the cluster would be my-db")
		clitest.MustRun(t, "down", "--yes")
	}
}

func TestIsolatedProjectsWithTheSamePrefixStayApart(t *testing.T) {
	l, enter := serveForDirectories(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "my_app", "my-app")
	enter("my_app", webWithData)
	clitest.MustRun(t, "apply")

	enter("my-app", webWithData)
	clitest.WantRejectedWithoutChange(t, l, "apply --yes", "would be called my-app-data, but that name belongs to project my_app")
}
