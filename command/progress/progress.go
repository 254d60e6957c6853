// Package progress shows people how far a command has come.
package progress

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// Line shows the state of an operation: on a terminal in one line that changes, elsewhere in
// one line for each change. It is safe for concurrent use.
type Line struct {
	out      io.Writer
	terminal bool
	began    time.Time

	mu   sync.Mutex
	text string
	tick *time.Ticker
	done chan struct{}
}

const redraw = 200 * time.Millisecond

// Start starts a line on out; end it with Stop.
func Start(out io.Writer, terminal bool) *Line {
	p := &Line{out: out, terminal: terminal, began: time.Now()}
	if p.terminal {
		p.tick, p.done = time.NewTicker(redraw), make(chan struct{})
		go p.keepDrawing()
	}
	return p
}

func (p *Line) keepDrawing() {
	for {
		select {
		case <-p.tick.C:
			p.mu.Lock()
			p.draw()
			p.mu.Unlock()
		case <-p.done:
			return
		}
	}
}

// Say changes the text. It ignores a repeated text.
func (p *Line) Say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	if text == p.text {
		return
	}
	p.text = text
	if p.terminal {
		p.draw()
		return
	}
	_, _ = fmt.Fprintf(p.out, "%7s  %s\n", p.elapsed(), text)
}

func (p *Line) elapsed() string { return fmt.Sprintf("%.1fs", time.Since(p.began).Seconds()) }

// draw redraws the line. The caller holds mu.
func (p *Line) draw() {
	if p.text != "" {
		_, _ = fmt.Fprintf(p.out, "\r\x1b[K%7s  %s", p.elapsed(), p.text)
	}
}

// Stop ends the drawing and keeps the last text.
func (p *Line) Stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.terminal {
		p.tick.Stop()
		close(p.done)
		if p.text != "" {
			p.draw()
			_, _ = fmt.Fprintln(p.out)
			p.text = "" // a last tick must not draw it again
		}
	}
}

const barWidth = 30

// Bar returns a progress bar, or only the size if total is unknown.
func Bar(n, total int64) string {
	if total <= 0 {
		return Size(n)
	}
	full := int(min(n, total) * barWidth / total)
	return fmt.Sprintf("[%s%s] %3d%% of %s", strings.Repeat("=", full), strings.Repeat(" ", barWidth-full),
		min(n, total)*100/total, Size(total))
}

// Reader calls Notify with the number of bytes read so far.
type Reader struct {
	io.Reader
	Count  int64
	Notify func(n int64)
}

// Read implements io.Reader.
func (c *Reader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.Count += int64(n)
	c.Notify(c.Count)
	return n, err
}

// Size formats a number of bytes.
func Size(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	value, i := float64(n), 0
	for ; value >= 1024 && i < len(units)-1; i++ {
		value /= 1024
	}
	if i == 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", value, units[i])
}
