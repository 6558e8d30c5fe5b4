package written

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// framework has the names of the files that an application writes below /app.
type framework struct {
	// atStart are written only while it starts, and later also while it serves.
	atStart, later string
	// data are its users' files, each with the path under which it is listed.
	data map[string]string
}

const digest = "3c16d9220694c0e56d8648f25e6035e9"

var frameworks = map[string]framework{
	"Django": {
		atStart: `static/shop/site.css static/staticfiles.json assets/admin/css/base.css
			locale/de/LC_MESSAGES/django.mo shop/migrations/0002_order.py schema.yml`,
		later: `shop/__pycache__/views.cpython-313.pyc uploads/__pycache__/models.cpython-313.pyc
			shop/__pycache__/urls.cpython-313.pyc.140231 celerybeat-schedule celerybeat-schedule-shm
			celerybeat-schedule-wal celerybeat-schedule.db celerybeat-schedule.db-wal celerybeat-schedule.dat
			celerybeat-schedule.dir celerybeat-schedule.bak celerybeat.pid worker1.log
			static/CACHE/css/output.5f1a9c0b7e21.css staticfiles/CACHE/js/output.9b1d.js staticfiles/CACHE/manifest.json
			staticfiles/staticfiles.json staticfiles/admin/css/base.523eb49842a7.css.gz
			staticfiles/jquery-file-upload/js/jquery.fileupload.js staticfiles/tinymce/plugins/media/plugin.min.js
			media/CACHE/images/a/0f.jpg media/cache/5d/41/5d41.jpg logs/django.log.2027-01-08 gunicorn-access.log.1
			debug.log.2027-01-08_10-00 .webassets-cache/0a1b theme/static/css/dist/styles.css`,
		data: map[string]string{
			"media/avatars/me.png":          "media",
			"media/reports/server.log":      "media",
			"media/logs/2027/access.log.gz": "media",
			"media/celerybeat-schedule":     "media",
			"media/thumbs.cache":            "media",
			"mediafiles/a.tmp":              "mediafiles",
			"staticfiles/media/me.png":      "staticfiles/media",
			"db.sqlite3":                    "db.sqlite3",
			"db.sqlite3-wal":                "db.sqlite3-wal",
		},
	},
	"Rails": {
		atStart: `public/assets/logo.png public/sitemap.xml.gz config/database.yml`,
		later: `tmp/pids/server.pid tmp/pids/puma.state tmp/local_secret.txt tmp/restart.txt tmp/miniprofiler/mp_1
			tmp/cache/bootsnap/load-path-cache tmp/cache/bootsnap/compile-cache-iseq/0a/1b2c3d4e5f6071
			tmp/cache/assets/sprockets/v4.0.0/aB/aBc.cache tmp/cache/3F1/A20/views%2Fposts log/production.log
			log/development.log.0 log/sidekiq.log public/assets/.manifest.json public/assets/application-8b441ae0.css
			public/assets/admin/site-` + digest + digest + `.js.gz public/assets/.sprockets-manifest-` + digest + `.json
			public/vite-dev/assets/application-Bx1_a.js public/packs/manifest.json app/assets/builds/application.js.map
			public/uploads/tmp/1799402400-1-0001-2/a.png public/uploads/cache/0a1b.png db/schema.rb db/queue_schema.rb`,
		data: map[string]string{
			"storage/x7/k2/x7k2m9q4":                          "storage",
			"storage/production.sqlite3-wal":                  "storage",
			"db/production.sqlite3":                           "db/production.sqlite3",
			"public/uploads/user/avatar/1/me.png":             "public/uploads",
			"public/uploads/ticket/log/1/production.log":      "public/uploads",
			"public/system/tickets/000/001/original/boot.log": "public/system",
		},
	},
	"Laravel": {
		atStart: `public/hot public/vendor/livewire/livewire.js public/js/filament/app.js public/css/app.css`,
		later: `storage/framework/sessions/Zk3Jd8 storage/framework/views/` + digest + `.php
			storage/framework/cache/data/0a/1b/0a1b storage/framework/cache/facade-0a1b.php storage/framework/schedule-0a
			storage/logs/laravel.log storage/logs/laravel-2027-01-08.log storage/logs/octane-server-state.json
			bootstrap/cache/packages.php bootstrap/cache/routes-v7.php storage/clockwork/index storage/pail/0a1b.pail
			storage/app/private/livewire-tmp/a.png storage/app/backup-temp/temp/db.sql storage/media-library/temp/a/b.jpg
			storage/app/purifier/HTML/4.18.0,0a1b,1.ser public/build/assets/app-Bx1_a.js`,
		data: map[string]string{
			"storage/app/public/avatars/me.png":  "storage",
			"storage/app/private/laravel.log":    "storage",
			"storage/app/public/vendor/logo.png": "storage",
			"storage/app/builds/1.zip":           "storage",
			"storage/app/sessions/keynote.pdf":   "storage",
			"database/database.sqlite":           "database/database.sqlite",
		},
	},
	"Symfony": {
		atStart: `public/bundles/apiplatform/style.css .env.local.php var/tailwind/app.built.css
			var/sass/app.output.css`,
		later: `var/cache/prod/twig/0a/0a1b.php var/cache/dev/profiler/index.csv var/cache/prod/pools/system/a/B/c
			var/share/prod/pools/app/a/B/c var/share/prod/http_cache/md/0a/1b var/log/prod-2027-01-08.log
			var/sessions/prod/sess_0a1b config/reference.php public/media/cache/thumb/a.jpg public/build/entrypoints.json
			public/assets/app-` + digest + `.js`,
		data: map[string]string{
			"public/uploads/brochures/a.pdf": "public/uploads",
			"public/uploads/error_log":       "public/uploads",
			"var/storage/default/a.pdf":      "var/storage",
			"var/data.db":                    "var",
			"var/share/prod/invoices/1.pdf":  "var/share/prod/invoices",
		},
	},
	"Node": {
		atStart: `src/generated/prisma/index.js src/routeTree.gen.ts src/schema.gql public/env.js
			vite.config.ts.timestamp-1799402400000-0a1b.mjs`,
		later: `.next/cache/images/0a/60.webp .next/server/app/uploads/page.js .next/trace .nuxt/dist/server/server.mjs
			node_modules/.cache/babel-loader/0a.json.gz node_modules/.vite/deps/react.js .vite/deps/_metadata.json
			.npm/_logs/2027-01-08T10_00_00_000Z-debug-0.log .npm/_update-notifier-last-checked npm-debug.log.1799402400
			yarn-error.log logs/.0a1b-audit.json app-2027-01-08.log.gz .parcel-cache/data.mdb .tmp/public/js/app.js
			dist/main.js dist/tsconfig.tsbuildinfo dist/uploads/uploads.service.js dist/uploads/dto/create.dto.d.ts
			dist/file-upload/file-upload.module.js.map dist/media/media.service.js components.d.ts
			src/auto-imports.d.ts`,
		data: map[string]string{
			"uploads/" + digest:                             "uploads",
			"uploads/dist/main.js":                          "uploads",
			"public/uploads/npm-debug.log":                  "public/uploads",
			"dist/uploads/a.png":                            "dist/uploads",
			"public/assets/images/avatar-1799402400000.png": "public/assets/images",
			"prisma/dev.db":                                 "prisma",
			".tmp/data.db":                                  ".tmp", // the default of Strapi
			".tmp/uploads/a.png":                            ".tmp/uploads",
		},
	},
}

// writeAt writes files in /app of a layer, at a time after the container's creation.
func writeAt(t *testing.T, layer string, after time.Duration, names string) {
	t.Helper()
	app := filepath.Join(layer, "app")
	for name := range strings.FieldsSeq(names) {
		writeFiles(t, app, name)
		if err := os.Chtimes(filepath.Join(app, name), time.Time{}, created.Add(after)); err != nil {
			t.Fatal(err)
		}
	}
}

func walkApp(t *testing.T, layer string) *Listing {
	t.Helper()
	l := newListing()
	if err := l.Walk(t.Context(), layer, "/app", "/app"); err != nil {
		t.Fatal(err)
	}
	return l
}

func TestFrameworksStopNoUpdateWithoutData(t *testing.T) {
	for name, f := range frameworks {
		t.Run(name, func(t *testing.T) {
			// The first start, its minute after healthy, and the start after a crash.
			for _, start := range []time.Duration{5 * time.Second, time.Minute, time.Hour + 5*time.Second} {
				layer := t.TempDir()
				writeAt(t, layer, start, f.atStart)
				writeAt(t, layer, 2*time.Hour, f.later)

				for _, p := range walkApp(t, layer).Paths {
					t.Errorf("start at %s: %s is listed, want nothing", start, p.Newest)
				}
			}
		})
	}
}

func TestOneFileOfDataStopsAnUpdateOfEachFramework(t *testing.T) {
	for name, f := range frameworks {
		t.Run(name, func(t *testing.T) {
			layer := t.TempDir()
			writeAt(t, layer, 5*time.Second, f.atStart)
			writeAt(t, layer, 2*time.Hour, f.later)

			for file, want := range f.data {
				writeAt(t, layer, 30*time.Minute, file)
				l := walkApp(t, layer)
				if got := listedPaths(l); !slices.Equal(got, []string{"/app/" + want}) {
					t.Errorf("%s is listed as %q, want /app/%s", file, got, want)
				}
				if err := os.Remove(filepath.Join(layer, "app", file)); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// Reading a name allocates, so the allocations show whether the files were visited.
func TestWalkDoesNotGrowWithNodeModules(t *testing.T) {
	const packages = 1000
	layer := t.TempDir()
	writeAt(t, layer, 30*time.Minute, "uploads/a.png")
	for i := range packages {
		writeFiles(t, layer, fmt.Sprintf("app/node_modules/package%d/index.js", i))
	}

	var l *Listing
	if allocations := testing.AllocsPerRun(3, func() { l = walkApp(t, layer) }); allocations >= packages {
		t.Errorf("%.0f allocations, want fewer than the %d packages", allocations, packages)
	}
	if got := listedPaths(l); !slices.Equal(got, []string{"/app/uploads"}) {
		t.Errorf("paths = %q, want the uploads", got)
	}
}

// A node that cannot read the layer does this for each file that 'npm install' has written.
func BenchmarkMayListInNodeModules(b *testing.B) {
	l := newListing()
	for b.Loop() {
		l.MayList("/app/node_modules/@babel/runtime/helpers/esm/arrayLikeToArray.js")
	}
}
