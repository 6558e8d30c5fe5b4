package testutil

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// CloudflareToken is the only token that Cloudflare accepts.
const CloudflareToken = "test-token-0123456789"

// CloudflareRecord is a DNS record as Cloudflare's API encodes it.
type CloudflareRecord struct {
	ID      string    `json:"id"`
	Type    string    `json:"type"`
	Name    string    `json:"name"`
	Content string    `json:"content"`
	TTL     int       `json:"ttl"`
	Proxied bool      `json:"proxied"`
	Comment string    `json:"comment"`
	Created time.Time `json:"created_on"`
}

// Cloudflare is a stand-in for Cloudflare's API and name servers, written from the API's documents.
// A zone's ID is its name. Hold the lock to use the fields while it serves.
type Cloudflare struct {
	sync.Mutex
	Zones        map[string][]CloudflareRecord
	NameServer   string        // where the test serves ServeDNS, as host:port
	Propagation  time.Duration // until the name server has a new record
	ReadOnly     bool          // the token lacks the permission to edit
	BlockedUntil time.Time     // by the rate limit
	Requests     int
}

func (c *Cloudflare) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.Lock()
	defer c.Unlock()
	c.Requests++
	zone, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/zones/"), "/dns_records")
	records, known := c.Zones[zone]
	var batch struct{ Deletes, Posts []CloudflareRecord }
	var one CloudflareRecord
	switch {
	case time.Now().Before(c.BlockedUntil):
		w.Header().Set("Retry-After", strconv.Itoa(int(time.Until(c.BlockedUntil).Seconds())+1))
		cloudflareError(w, 429, 971, "Please wait and consider throttling your request speed")
	case r.Header.Get("Authorization") != "Bearer "+CloudflareToken:
		cloudflareError(w, 403, 9109, "Invalid access token")
	case r.URL.Path == "/zones":
		var zones []map[string]any
		for name := range c.Zones {
			zones = append(zones, map[string]any{"id": name, "name": name, "status": "active", "name_servers": []string{c.NameServer}})
		}
		slices.SortFunc(zones, func(a, b map[string]any) int { return strings.Compare(a["id"].(string), b["id"].(string)) })
		cloudflarePage(w, r, zones)
	case !known || c.ReadOnly && r.Method != http.MethodGet:
		cloudflareError(w, 403, 10000, "Authentication error")
	case r.Method == http.MethodGet:
		cloudflarePage(w, r, records)
	case r.Method == http.MethodDelete:
		c.change(w, zone, []CloudflareRecord{{ID: strings.TrimPrefix(rest, "/")}}, nil)
	case rest == "" && json.NewDecoder(r.Body).Decode(&one) == nil:
		c.change(w, zone, nil, []CloudflareRecord{one})
	case rest == "/batch" && json.NewDecoder(r.Body).Decode(&batch) == nil && len(batch.Deletes)+len(batch.Posts) <= 200:
		c.change(w, zone, batch.Deletes, batch.Posts)
	default:
		cloudflareError(w, 400, 9207, "Request body is invalid.")
	}
}

// change applies all changes or none, and responds with the last record.
func (c *Cloudflare) change(w http.ResponseWriter, zone string, deletes, posts []CloudflareRecord) {
	records := slices.Clone(c.Zones[zone])
	var r CloudflareRecord
	for _, r = range deletes {
		i := slices.IndexFunc(records, func(o CloudflareRecord) bool { return o.ID == r.ID })
		if i < 0 {
			cloudflareError(w, 404, 81044, "Record does not exist.")
			return
		}
		records = slices.Delete(records, i, i+1)
	}
	for _, r = range posts {
		if slices.ContainsFunc(records, func(o CloudflareRecord) bool { return o.Name == r.Name && o.Content == r.Content }) {
			cloudflareError(w, 400, 81058, "An identical record already exists.")
			return
		}
		r.ID, r.Created = rand.Text(), time.Now()
		records = append(records, r)
	}
	c.Zones[zone] = records
	json.NewEncoder(w).Encode(map[string]any{"success": true, "result": r})
}

func cloudflareError(w http.ResponseWriter, status, code int, message string) {
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(map[string]any{"success": false, "result": nil, "errors": []any{map[string]any{"code": code, "message": message}}})
}

func cloudflarePage[T any](w http.ResponseWriter, r *http.Request, all []T) {
	page, _ := strconv.Atoi(r.FormValue("page"))
	size, _ := strconv.Atoi(r.FormValue("per_page"))
	page, size = max(page, 1), min(max(size, 5), 50)
	json.NewEncoder(w).Encode(map[string]any{"success": true, "result": all[min((page-1)*size, len(all)):min(page*size, len(all))],
		"result_info": map[string]int{"page": page, "per_page": size, "total_count": len(all), "total_pages": (len(all) + size - 1) / size}})
}

// ServeDNS serves the TXT records that have propagated.
func (c *Cloudflare) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	c.Lock()
	defer c.Unlock()
	resp, q := new(dns.Msg).SetReply(query), query.Question[0]
	resp.Authoritative = true
	for _, records := range c.Zones {
		for _, r := range records {
			if q.Qtype == dns.TypeTXT && r.Type == "TXT" && r.Name+"." == q.Name && time.Since(r.Created) >= c.Propagation {
				resp.Answer = append(resp.Answer, &dns.TXT{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, Txt: []string{strings.Trim(r.Content, `"`)}})
			}
		}
	}
	w.WriteMsg(resp)
}
