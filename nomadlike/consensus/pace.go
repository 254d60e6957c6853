package consensus

import (
	"context"
	"io"
	"runtime"
	"time"
)

const (
	// unpacedBytes is the size up to which a state is encoded at full speed.
	unpacedBytes = 32 << 20
	// encoderShare is the inverse of the share of all processors that an encoder may use.
	encoderShare = 5
	// shortestRest keeps rests long enough for timers to be accurate.
	shortestRest = 10 * time.Millisecond
)

// Paced returns a writer for state.Reader.Persist that limits the encoding of a large state to a
// fifth of the processors. Write fails after ctx has ended.
func Paced(ctx context.Context, w io.Writer) io.Writer {
	return &pacedWriter{ctx: ctx, w: w, processors: runtime.GOMAXPROCS(0)}
}

// pacedWriter rests in proportion to the time between two writes, which its caller spent encoding.
type pacedWriter struct {
	ctx        context.Context
	w          io.Writer
	processors int
	bytes      int64
	returned   time.Time
	owed       time.Duration
}

func (p *pacedWriter) Write(b []byte) (int, error) {
	if p.bytes > unpacedBytes && p.processors < encoderShare {
		p.owed += time.Since(p.returned) * time.Duration(encoderShare-p.processors) / time.Duration(p.processors)
	}
	if p.owed >= shortestRest {
		select {
		case <-time.After(p.owed):
		case <-p.ctx.Done():
		}
		p.owed = 0
	}
	if err := p.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := p.w.Write(b)
	p.bytes, p.returned = p.bytes+int64(n), time.Now()
	return n, err
}
