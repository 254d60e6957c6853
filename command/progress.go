package command

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

// progressLine shows the state of an operation: on a terminal in one line that changes, elsewhere in
// one line for each change. It is safe for concurrent use.
type progressLine struct {
	out      io.Writer
	terminal bool
	began    time.Time

	mu       sync.Mutex
	text     string
	finished bool
	tick     *time.Ticker
	done     chan struct{}
}

const redraw = 200 * time.Millisecond

// startProgress starts a line on out; end it with Stop.
func startProgress(out io.Writer, terminal bool) *progressLine {
	p := &progressLine{out: out, terminal: terminal, began: time.Now()}
	if p.terminal {
		p.tick, p.done = time.NewTicker(redraw), make(chan struct{})
		go p.keepDrawing()
	}
	return p
}

func (p *progressLine) keepDrawing() {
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
func (p *progressLine) Say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show(fmt.Sprintf(format, args...))
}

// Finish says the result. An event that arrives later changes nothing.
func (p *progressLine) Finish(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show(fmt.Sprintf(format, args...))
	p.finished = true
}

// show changes the text. The caller holds mu.
func (p *progressLine) show(text string) {
	text = termtext.Clean(text)
	if p.finished || text == p.text {
		return
	}
	p.text = text
	if p.terminal {
		p.draw()
		return
	}
	_, _ = fmt.Fprintf(p.out, "%7s  %s\n", p.elapsed(), text)
}

// Note prints a line that stays, above the progress.
func (p *progressLine) Note(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, _ = fmt.Fprintf(p.out, "%s%s\n", pick(p.terminal, "\r\x1b[K", ""), termtext.Clean(fmt.Sprintf(format, args...)))
}

func (p *progressLine) elapsed() string { return fmt.Sprintf("%.1fs", time.Since(p.began).Seconds()) }

// draw redraws the line. The caller holds mu.
func (p *progressLine) draw() {
	if p.text != "" {
		_, _ = fmt.Fprintf(p.out, "\r\x1b[K%7s  %s", p.elapsed(), p.text)
	}
}

// Stop ends the drawing and keeps the last text.
func (p *progressLine) Stop() {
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

// progressBar returns a progress bar, or only the size if total is unknown.
func progressBar(n, total int64) string {
	if total <= 0 {
		return byteSize(n)
	}
	full := int(min(n, total) * barWidth / total)
	return fmt.Sprintf("[%s%s] %3d%% of %s", strings.Repeat("=", full), strings.Repeat(" ", barWidth-full),
		min(n, total)*100/total, byteSize(total))
}

// byteSize formats a number of bytes.
func byteSize(n int64) string {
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
