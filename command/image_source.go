package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/imagefile"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
	"github.com/kilonova-cloud/kilonova/version"
)

func isURL(text string) bool {
	scheme, _, found := strings.Cut(strings.ToLower(text), "://")
	return found && (scheme == "http" || scheme == "https")
}

// shownSource returns a path, or a URL without its user, password and query, which may be a signature.
func shownSource(text string) string {
	scheme, rest, found := strings.Cut(text, "://")
	if !found {
		return text
	}
	if u, err := url.Parse(text); err == nil && !strings.Contains(u.Fragment+u.Path, "@") {
		return scheme + "://" + u.Host + u.EscapedPath()
	}
	rest, _, _ = strings.Cut(rest[strings.LastIndex(rest, "@")+1:], "?") // the password may lack its escapes
	return scheme + "://" + rest
}

// openSource opens a path, a URL, or stdin for "-". The end of ctx closes it.
func openSource(ctx context.Context, name string, stdin io.Reader) (*imagefile.Source, error) {
	switch {
	case name == "-":
		return &imagefile.Source{Reader: interruptible(ctx, stdin), Name: "stdin"}, nil
	case isURL(name):
		return download(ctx, strings.TrimSpace(name))
	case strings.Contains(name, "://"):
		return nil, fmt.Errorf("cannot download %s (want an http or https URL, or a path)", shownSource(name))
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = file.Close() })
	s := &imagefile.Source{Reader: interruptible(ctx, file), Name: name, FileName: filepath.Base(name)}
	switch info, err := file.Stat(); {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory (want a file)", name)
	case info.Mode().IsRegular():
		s.File, s.Total = file, info.Size()
	}
	return s, nil
}

// interruptible returns a reader of r that fails when ctx ends, even while r blocks.
func interruptible(ctx context.Context, r io.Reader) io.Reader {
	out, in := io.Pipe()
	context.AfterFunc(ctx, func() { _ = in.CloseWithError(context.Cause(ctx)) })
	go func() {
		_, err := io.Copy(in, r)
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		_ = in.CloseWithError(err)
	}()
	return out
}

// downloadIdle is how long a web server may send nothing.
const downloadIdle = time.Minute

func download(ctx context.Context, address string) (*imagefile.Source, error) {
	name := shownSource(address)
	ctx, cancel := context.WithCancelCause(ctx)
	body := &webBody{ctx: ctx, name: name, idle: time.AfterFunc(downloadIdle, func() {
		cancel(fmt.Errorf("no data for %s", downloadIdle))
	})}
	defer body.idle.Stop()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, fmt.Errorf("invalid URL %s (special characters in a password need %%XX escapes)", name)
	}
	request.Header.Set("User-Agent", "kilonova/"+version.Number())
	request.Header.Set("Accept-Encoding", "identity") // checksums are those of the stored file
	request.Close = true
	client := http.Client{CheckRedirect: func(next *http.Request, before []*http.Request) error {
		next.Close = true
		next.Header.Del("Referer") // has the query
		return redirect.Check(next, before)
	}}
	response, err := client.Do(request)
	if err != nil {
		return nil, body.failure(errors.Unwrap(err)) // the outer error repeats the URL with its query
	}
	context.AfterFunc(ctx, func() { _ = response.Body.Close() })
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("download %s: the server answered %s", name, response.Status)
	}
	body.r = response.Body
	return &imagefile.Source{Reader: body, Name: name, FileName: path.Base(request.URL.Path),
		Total: max(response.ContentLength, 0)}, nil
}

// webBody reads a response. Its timer runs only during a Read, so a slow upload does not count.
type webBody struct {
	ctx  context.Context
	r    io.Reader
	name string
	idle *time.Timer
}

func (b *webBody) Read(p []byte) (int, error) {
	b.idle.Reset(downloadIdle)
	defer b.idle.Stop()
	n, err := b.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = b.failure(err)
	}
	return n, err
}

func (b *webBody) failure(err error) error {
	switch {
	case b.ctx.Err() != nil:
		err = context.Cause(b.ctx)
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("truncated: the connection ended before the file")
	}
	return fmt.Errorf("download %s: %w", b.name, err)
}
