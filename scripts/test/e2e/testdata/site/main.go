// Command site is a web application that is well, but has the oddity that its flags name. Its page has the
// version in X-Version. After /outage, its page fails for good.
package main

import (
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"time"
)

var (
	version    = flag.String("version", "", "what /version?want= accepts")
	listen     = flag.String("listen", ":8000", "the address to serve")
	debug      = flag.Bool("debug", false, "also serve port 9000")
	database   = flag.String("database", "", "a URL that each request needs")
	failShare  = flag.Float64("fail", 0, "the share of requests that fail")
	delay      = flag.Duration("delay", 0, "how long each request takes")
	warmUp     = flag.Duration("warm-up", 0, "how long requests get status 503 at first")
	readyAfter = flag.Duration("ready-after", 0, "how long /ready, which is slow, fails at first")
	getURL     = flag.String("get", "", "request this URL instead of serving, and fail unless it works")

	started = time.Now()
	outage  = make(chan struct{})
)

func main() {
	flag.Parse()
	if *getURL != "" {
		if err := get(*getURL); err != nil {
			log.Fatal(err)
		}
		return
	}

	http.HandleFunc("/version", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("want") != *version {
			w.WriteHeader(http.StatusConflict)
		}
	})
	http.HandleFunc("/outage", func(http.ResponseWriter, *http.Request) { close(outage) })
	http.HandleFunc("/ready", func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(3 * time.Second)
		if time.Since(started) < *readyAfter {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(*delay)
		w.Header().Set("X-Version", *version)
		w.WriteHeader(status())
	})

	if *debug {
		go func() { log.Fatal(http.ListenAndServe(":9000", nil)) }()
	}
	log.Fatal(http.ListenAndServe(*listen, nil))
}

func status() int {
	select {
	case <-outage:
		return http.StatusInternalServerError
	default:
	}

	switch {
	case time.Since(started) < *warmUp:
		return http.StatusServiceUnavailable
	case rand.Float64() < *failShare, *database != "" && get(*database) != nil:
		return http.StatusInternalServerError
	}
	return http.StatusOK
}

func get(url string) error {
	response, err := http.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, response.Status)
	}
	return nil
}
