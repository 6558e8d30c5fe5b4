package chaos

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"math"
	"slices"
	"strings"
)

// Dimensions of the timeline, in SVG units.
const (
	width       = 960.0
	margin      = 110.0 // for the labels on the left
	rightMargin = 40.0
	laneHeight  = 22.0  // of the leader lane and each fault lane
	graphHeight = 110.0 // of the request graph; the container graph is half as high
	gap         = 26.0
	maxBins     = 120 // maximum number of bars in the request graph
)

// nodeColors are the colors of the nodes, in order.
var nodeColors = []string{"#4477aa", "#ccbb44", "#66ccee", "#228833", "#aa3377"}

const (
	successColor = "#88b8d8"
	failureColor = "#cc3311"
	textColor    = "#333333"
	gridColor    = "#dddddd"
)

// timeline builds an SVG image from top to bottom.
type timeline struct {
	strings.Builder
	from, to int64
	y        float64
}

func (t *timeline) x(at int64) float64 {
	at = min(max(at, t.from), t.to)
	return margin + (width-margin-rightMargin)*float64(at-t.from)/float64(t.to-t.from)
}

func (t *timeline) drawBox(x, y, w, h float64, color, title string) {
	fmt.Fprintf(t, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"><title>%s</title></rect>`+"\n", x, y, w, h, color,
		html.EscapeString(title))
}

func (t *timeline) drawText(x, y float64, anchor, text string) {
	fmt.Fprintf(t, `<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`+"\n", x, y, anchor, html.EscapeString(text))
}

// DrawTimeline writes a record as an SVG timeline of faults, leaders, healthy containers and
// requests.
func DrawTimeline(w io.Writer, r *Record) error {
	t := &timeline{from: r.Began, to: max(r.Ended, r.Began+1), y: 44}
	t.drawFaults(r)
	t.drawLeaders(r)
	t.drawContainers(r)
	t.drawRequests(r)
	t.drawTimeAxis()
	_, err := fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" font-family="sans-serif" font-size="12" fill="%s">
<rect width="100%%" height="100%%" fill="white"/>
<text x="%.0f" y="24" font-size="15" font-weight="bold">%s, seed %d</text>
%s</svg>
`, width, t.y+14, textColor, margin, html.EscapeString(r.Case), r.Seed, t.String())
	return err
}

// drawFaults draws one lane for each kind of fault.
func (t *timeline) drawFaults(r *Record) {
	lanes := map[string]float64{}
	for _, injection := range r.Injections {
		name := injection.Fault
		y, ok := lanes[name]
		if !ok {
			y = t.y
			lanes[name] = y
			t.y += laneHeight
			x, anchor := t.x(max(injection.Reverted, injection.Injected))+6, "start"
			if x > width*0.6 {
				x, anchor = t.x(injection.From)-6, "end"
			}
			t.drawText(x, y+14, anchor, name+" ("+nodeLabel(r, injection.Node)+")")
		}
		t.drawBox(t.x(injection.From), y+3, max(3, t.x(max(injection.Reverted, injection.Injected))-t.x(injection.From)), laneHeight-6,
			failureColor, name)
	}
	t.drawText(margin-8, 58, "end", "faults")
	t.y += gap / 2
}

// nodeLabel returns a short label for a node, because machine names are long.
func nodeLabel(r *Record, node string) string {
	return fmt.Sprintf("node %d", 1+slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == node }))
}

func (t *timeline) drawLeaders(r *Record) {
	t.drawText(margin-8, t.y+14, "end", "leader")
	type span struct {
		node     string
		from, to int64
	}
	var spans []span
	for _, n := range r.Nodes {
		isLeader := false
		for _, sample := range n.Samples {
			if isLeader {
				spans[len(spans)-1].to = sample.At
			}
			if sample.IsLeader && !isLeader {
				spans = append(spans, span{n.ID, sample.At, sample.At})
			}
			isLeader = sample.IsLeader
		}
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.from, b.from) }) // if two nodes claim leadership, the newer one is drawn on top
	for _, s := range spans {
		name := nodeLabel(r, s.node)
		i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.ID == s.node })
		x, w := t.x(s.from), max(2, t.x(s.to)-t.x(s.from))
		t.drawBox(x, t.y+2, w, laneHeight-4, nodeColors[max(0, i)%len(nodeColors)], name)
		if w > 50 {
			t.drawText(x+w/2, t.y+15, "middle", name)
		}
	}
	t.y += laneHeight + gap/2
}

// drawContainers draws the number of healthy containers as a step line.
func (t *timeline) drawContainers(r *Record) {
	samples := r.freshSamples()
	most := r.Wanted
	for _, sample := range samples {
		most = max(most, sample.healthyCount())
	}
	height := graphHeight / 2
	level := func(n int) float64 { return t.y + height - height*float64(n)/float64(max(1, most)) }
	t.drawText(margin-8, t.y+height/2+4, "end", "healthy")
	for _, n := range slices.Compact([]int{0, most}) {
		t.drawGridLine(level(n), fmt.Sprint(n))
	}
	path, was := "", -1
	for _, sample := range samples {
		n := sample.healthyCount()
		switch {
		case sample.At < t.from || sample.At > t.to || n == was:
			continue
		case path == "":
			path = fmt.Sprintf("M%.1f %.1f", margin, level(n))
		default:
			path += fmt.Sprintf("H%.1fV%.1f", t.x(sample.At), level(n))
		}
		was = n
	}
	if path != "" {
		fmt.Fprintf(t, `<path d="%sH%.1f" fill="none" stroke="%s" stroke-width="2"/>`+"\n", path, width-rightMargin, nodeColors[3])
	}
	t.y += height + gap
}

// drawRequests draws a histogram of requests by start time, with failures at the bottom.
func (t *timeline) drawRequests(r *Record) {
	step := max((t.to-t.from)/maxBins, 250_000)
	type count struct{ succeeded, failed int }
	all := make([]count, (t.to-t.from)/step+1)
	most := 1
	for _, q := range r.Requests {
		i := (q.At - t.from) / step
		if i < 0 || int(i) >= len(all) {
			continue
		}
		if q.Failed() {
			all[i].failed++
		} else {
			all[i].succeeded++
		}
		most = max(most, all[i].succeeded+all[i].failed)
	}
	perSecond := 1e6 / float64(step)
	t.drawText(margin-8, t.y+graphHeight/2-4, "end", "requests")
	t.drawText(margin-8, t.y+graphHeight/2+12, "end", "per second")
	t.drawGridLine(t.y, fmt.Sprintf("%.0f", float64(most)*perSecond))
	t.drawGridLine(t.y+graphHeight, "0")
	for i, c := range all {
		from := t.from + int64(i)*step
		x, w := t.x(from), t.x(from+step)-t.x(from)
		red, blue := graphHeight*float64(c.failed)/float64(most), graphHeight*float64(c.succeeded)/float64(most)
		if c.failed > 0 {
			red = max(red, 3)
			t.drawBox(x, t.y+graphHeight-red, w, red, failureColor, fmt.Sprintf("%d failed", c.failed))
		}
		if c.succeeded > 0 {
			t.drawBox(x, t.y+graphHeight-red-blue, max(0.5, w-1), blue, successColor, fmt.Sprintf("%d succeeded", c.succeeded))
		}
	}
	t.y += graphHeight
}

// drawGridLine draws a labeled horizontal line.
func (t *timeline) drawGridLine(y float64, value string) {
	fmt.Fprintf(t, `<path d="M%.1f %.1fH%.1f" stroke="%s"/>`+"\n", margin, y, width-rightMargin, gridColor)
	t.drawText(width-rightMargin+4, y+4, "start", value)
}

func (t *timeline) drawTimeAxis() {
	t.y += 16
	every := 5 * math.Ceil(float64(t.to-t.from)/1e6/60)
	for s := 0.0; t.from+int64(s*1e6) <= t.to; s += every {
		t.drawText(t.x(t.from+int64(s*1e6)), t.y, "middle", fmt.Sprintf("%.0f s", s))
	}
}
