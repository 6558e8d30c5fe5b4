package proxy

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// roomForUploads is how many uploads of a whole window may wait in these tests.
const roomForUploads = 3

// uploadSite is a proxy with little memory for uploads, in a planned pause.
type uploadSite struct {
	*optionClient
	t       *testing.T
	serving Table
	results chan string
}

func startUploadSite(t *testing.T, pp protocolPair, handler http.HandlerFunc) *uploadSite {
	row := pp.startRow(t, 1, handler)
	s := &uploadSite{t: t, serving: withoutBuffer(untimedTable(row)), results: make(chan string, 100)}
	s.serving.Services[0].MaxBody = 0

	paused := withExpected(withoutBuffer(untimedTable()))
	paused.Services[0].MaxBody = 0
	s.optionClient = pp.start(t, Config{bufferMemory: roomForUploads * http2StreamWindow, PlannedHold: time.Hour}, paused)
	return s
}

func echoBodySize(w http.ResponseWriter, r *http.Request) {
	n, _ := io.Copy(io.Discard, r.Body)
	io.WriteString(w, strconv.FormatInt(n, 10))
}

// upload sends a body on a new connection. Its result is the body of a 200, or else the status.
func (s *uploadSite) upload(body io.Reader) {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.url+"/upload", body)
	if err != nil {
		s.t.Fatal(err)
	}
	transport := s.transport.Clone()
	transport.TLSClientConfig.NextProtos = nil // clones share it, and each writes to it
	s.t.Cleanup(transport.CloseIdleConnections)

	go func() {
		resp, err := transport.RoundTrip(req)
		if err != nil {
			s.results <- err.Error()
			return
		}
		defer resp.Body.Close()

		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			text = []byte(resp.Status)
		}
		s.results <- string(text)
	}()
}

func (s *uploadSite) wantResults(count int, want string) {
	s.t.Helper()
	testutil.WaitFor(s.t, "the uploads end with "+want, func() bool { return len(s.results) >= count })
	for range count {
		if got := <-s.results; got != want {
			s.t.Fatalf("an upload ended with %q, want %q", got, want)
		}
	}
}

func (s *uploadSite) wantReserved(windows int64) {
	s.t.Helper()
	testutil.WaitFor(s.t, "the memory is accounted for", func() bool {
		return s.proxy.bufferMemory.used.Load() == windows*http2StreamWindow
	})
}

func TestWaitingUploadsShareTheNodesMemory(t *testing.T) {
	forEachHTTP2Client(t, func(t *testing.T, pp protocolPair) {
		const size, surplus = 4 * http2StreamWindow, 2
		s := startUploadSite(t, pp, echoBodySize)

		for range roomForUploads {
			s.upload(bytes.NewReader(make([]byte, size)))
		}
		s.wantReserved(roomForUploads)
		s.upload(bytes.NewReader(make([]byte, size)))
		s.upload(io.MultiReader(bytes.NewReader(make([]byte, size)))) // of unknown length
		s.wantResults(surplus, "503 Service Unavailable")

		s.proxy.SetTable(s.serving)
		s.wantResults(roomForUploads, strconv.Itoa(size))
		s.wantReserved(0)
	})
}

func TestSmallBodiesWaitAlthoughTheMemoryIsFull(t *testing.T) {
	forEachHTTP2Client(t, func(t *testing.T, pp protocolPair) {
		s := startUploadSite(t, pp, func(_ http.ResponseWriter, r *http.Request) {
			if n, err := io.Copy(io.Discard, r.Body); err != nil || n != smallUpload {
				t.Errorf("the container got %d bytes, %v; want %d", n, err, smallUpload)
			}
		})
		s.proxy.bufferMemory.used.Store(roomForUploads * http2StreamWindow)

		s.upload(bytes.NewReader(make([]byte, smallUpload)))
		s.upload(io.MultiReader(bytes.NewReader(make([]byte, smallUpload))))
		testutil.WaitFor(t, "both wait", func() bool { return s.proxy.plannedWaiters.Load() == 2 })
		s.upload(bytes.NewReader(make([]byte, smallUpload+http2StreamWindow))) // its refusal shows that time has passed
		s.wantResults(1, "503 Service Unavailable")

		s.proxy.SetTable(s.serving)
		s.wantResults(2, "")
	})
}

func TestUploadsToAStalledContainerShareTheNodesMemory(t *testing.T) {
	forEachHTTP2Client(t, func(t *testing.T, pp protocolPair) {
		const size = 32 << 20 // more than the sockets hold
		resume := make(chan struct{})
		s := startUploadSite(t, pp, func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-resume:
				echoBodySize(w, r)
			case <-t.Context().Done():
			}
		})
		s.proxy.SetTable(s.serving)

		body := make([]byte, size)
		for range roomForUploads + 1 {
			s.upload(bytes.NewReader(body))
		}
		s.wantResults(1, "503 Service Unavailable")

		close(resume)
		s.wantResults(roomForUploads, strconv.Itoa(size))
		s.wantReserved(0)
	})
}

// An idle gRPC stream or a slow client holds nothing, because the proxy is waiting for its data.
func TestSlowClientsReserveNoMemory(t *testing.T) {
	forEachHTTP2Client(t, func(t *testing.T, pp protocolPair) {
		const clients = 3 * roomForUploads
		arrived := make(chan struct{}, clients)
		s := startUploadSite(t, pp, func(w http.ResponseWriter, r *http.Request) {
			r.Body.Read(make([]byte, 1))
			arrived <- struct{}{}
			echoBodySize(w, r)
		})
		s.proxy.SetTable(s.serving)

		var bodies []*io.PipeWriter
		for i := range clients {
			body, sender := io.Pipe()
			defer sender.Close()
			bodies = append(bodies, sender)
			s.upload(body)
			io.WriteString(sender, "first")
			testutil.WaitFor(t, "the upload has begun", func() bool { return len(arrived) > i })
		}
		s.wantReserved(0)

		for _, sender := range bodies {
			sender.Close()
		}
		s.wantResults(clients, "4")
	})
}

func TestSilentUploadReleasesItsMemoryAfterThePause(t *testing.T) {
	forEachHTTP2Client(t, func(t *testing.T, pp protocolPair) {
		s := startUploadSite(t, pp, echoBodySize)
		body, sender := io.Pipe()
		defer sender.Close()
		s.upload(body)
		s.wantReserved(1)

		s.proxy.SetTable(s.serving)
		s.wantReserved(0)

		sender.Close()
		s.wantResults(1, "0")
	})
}
