package proxy

import (
	"bytes"
	"net/http/httptest"
	"testing"
	"time"
)

func TestOversizedHTTP2UploadGetsItsResponseBeforeTheReset(t *testing.T) {
	pp := protocolPair{clientHTTP2: true}
	table := untimedTable(pp.startRow(t, 1, nil))
	table.Services[0].MaxBody = 1024
	c, start := pp.start(t, Config{}, table), time.Now()
	resp := c.send(t, "POST", "/", bytes.NewReader(make([]byte, 4<<20)))
	expectResponseFields(t, resp, 413)
	if body := readText(t, resp.Body); body == "" || time.Since(start) < streamResetDelay {
		t.Errorf("the stream ended after %s with %q, want a message and a delay of %s", time.Since(start), body, streamResetDelay)
	}
}

func TestSmallRefusedHTTP2UploadNeedsNoReset(t *testing.T) {
	for size, wantReset := range map[int]bool{64 << 10: false, 64<<10 + 1: true} {
		e := &httpExchange{in: httptest.NewRequest("POST", "/", bytes.NewReader(make([]byte, size)))}
		e.in.ProtoMajor = 2
		e.out.ResponseWriter = httptest.NewRecorder()

		e.discardSmallUpload()
		if got := e.leavesUploadUnread(); got != wantReset {
			t.Errorf("upload of %d bytes: reset = %v, want %v", size, got, wantReset)
		}
	}
}
