package container

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"testing/synctest"
	"time"
)

func TestParseCopy(t *testing.T) {
	for args, want := range map[string]string{
		"web:/a b":         `from web/0 "/a", local "b"`,
		"web/2:a:b -":      `from web/2 "a:b", local "-"`,
		"./a:b web:/":      `to web/0 "/", local "./a:b"`,
		"/a:b web/3:/x":    `to web/3 "/x", local "/a:b"`,
		"logs/a:b web:/x":  `to web/0 "/x", local "logs/a:b"`,
		"a b":              "neither",
		"web/-1:/a b":      "neither",
		"web:/a db:/b":     "both in containers",
		"web: b":           "a path is empty",
		"12:00.log web:/x": "./PATH",
	} {
		source, dest, _ := strings.Cut(args, " ")
		order, err := parseCopy(source, dest)

		direction := map[bool]string{false: "from", true: "to"}[order.isUpload]
		got := fmt.Sprintf("%s %s/%d %q, local %q", direction, order.Service, order.Number, order.Path, order.local)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("cp %s: %s, want %s", args, got, want)
		}
	}
}

func TestOnlyItsNumberSelectsAOneOffContainer(t *testing.T) {
	for source, want := range map[string][2]bool{
		"web:/a": {false, true}, "web/0:/a": {true, false}, "web/1:/a": {false, true},
		"web/123456789:/a": {true, false},
	} {
		order, err := parseCopy(source, "b")
		oneOff := api.CopyContainer{Number: 123456789, OneOff: true}
		got := [2]bool{order.selects(oneOff), order.selects(api.CopyContainer{Number: 1})}
		if err != nil || got != want {
			t.Errorf("%s selects the one-off container and web/1: %v, %v; want %v", source, got, err, want)
		}
	}
}

func FuzzParseCopy(f *testing.F) {
	f.Add("web/2:/a", "./b:c")
	f.Fuzz(func(t *testing.T, source, dest string) {
		order, err := parseCopy(source, dest)
		if order.isUpload {
			source, dest = dest, source
		}
		if err == nil && (order.local != dest || !strings.HasSuffix(source, ":"+order.Path)) {
			t.Errorf("order = %+v, want the paths as they were written", order)
		}
	})
}

func TestOnlyALongCopyReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for duration, want := range map[time.Duration]string{time.Second: "", 6 * time.Second: "copying: 5MiB of 20MiB, 1MiB/s\n"} {
			var out strings.Builder
			progress := newCopyProgress(&out, 20<<20)
			progress.Write(make([]byte, 5<<20))
			time.Sleep(duration)
			progress.stop()

			if out.String() != want {
				t.Errorf("after %s: %q, want %q", duration, out.String(), want)
			}
		}
	})
}
