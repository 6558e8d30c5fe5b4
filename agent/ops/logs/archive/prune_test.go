package archive

import (
	"testing"
	"time"
)

func TestExpendableFilesGiveWayFirst(t *testing.T) {
	cfg := testConfig(t)
	cfg.Expendable = func(f File) bool { return f.Replica == "noise" }
	a := Open(cfg)

	service := Service{Name: "web"}
	appendFile := func(replica string, second, size int) {
		at := start.Add(time.Duration(second) * time.Second)
		file := File{Container: Container{Service: service, ID: "a", Replica: replica}, First: at, Last: at}
		a.Append(file, []byte(randomLog(second, size)))
	}

	appendFile("1", 0, 1<<20)
	for second := 1; second <= 30; second++ {
		appendFile("noise", second, 200<<10)
	}

	files, err := a.Files(service)
	if err != nil || len(files) < 2 || files[0].Replica != "1" || files[len(files)-1].First.Sub(start) != 30*time.Second {
		t.Errorf("files = %+v, %v; want the oldest and largest, and the newest of the expendable ones", files, err)
	}
	if used := diskUsage(t, cfg.Dir); used > cfg.MaxSize {
		t.Errorf("the files take %d bytes, want at most %d", used, cfg.MaxSize)
	}
}
