package program

import (
	"bufio"
	"bytes"
	"context"
	"crypto/hmac"
	"encoding/base64"
	"io"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// maxPost limits the bytes of output in a report, and those in a second.
	maxPost = 1 << 20
	// A wait ends after longWait, or after shortWait while the host needs a report or has an outdated program.
	longWait, shortWait = 20 * time.Second, 2 * time.Second
)

// Serve answers a request of the guest of an instance, and returns the errors that guesthttp.Refuse answers.
// Guests outlive upgrades, so these paths only grow.
//
// Each request is a POST whose first line is the token, because BusyBox takes a header only from its command line.
func (s *Service) Serve(w http.ResponseWriter, r *http.Request, id structs.InstanceID) error {
	want, err := s.host.RunnerToken(id)
	if err != nil {
		return err
	}
	body := bufio.NewReader(r.Body)
	token, _ := body.ReadSlice('\n')
	if want == "" || !hmac.Equal(bytes.TrimSpace(token), []byte(want)) {
		return structs.Errorf(structs.KindForbidden, "the request needs the token of the instance's runner")
	}
	g, query := s.guest(id), r.URL.Query()
	// The output is in base64, because BusyBox cuts a request's body off at the first NUL byte.
	decoded := base64.NewDecoder(base64.StdEncoding, io.LimitReader(body, 2*maxPost))
	data, err := io.ReadAll(io.LimitReader(decoded, maxPost))
	if err != nil {
		return structs.Errorf(structs.KindInvalid, "the request was not received completely")
	}
	switch path.Base(r.URL.Path) {
	case "wait":
		return s.wait(r.Context(), w, g, query.Get("version"))
	case "program":
		p, err := s.program(r.Context(), g)
		if err == nil {
			answer(w, p.Archive)
		}
		return err
	case "report":
		return s.report(w, g, query, data)
	case "result":
		code, err := strconv.ParseUint(query.Get("code"), 10, 8)
		if err != nil {
			return structs.Errorf(structs.KindInvalid, "invalid code (want a number from 0 to 255)")
		}
		return s.host.SetGuestResult(r.Context(), id, uint8(code))
	}
	return structs.Errorf(structs.KindNotFound, "not found")
}

// answer sends a body with its length, so that each client notices a lost end.
func answer(w http.ResponseWriter, body []byte) {
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the runner asks again
}

// wait answers with the version of the guest's program when that is not the known one, or after a while.
func (s *Service) wait(ctx context.Context, w http.ResponseWriter, g *guest, known string) error {
	for began := time.Now(); ; {
		g.mu.Lock()
		limit, changed := longWait, g.changed
		if g.wanted != "" && (g.status == nil || g.wanted != known) {
			limit = shortWait
		}
		g.mu.Unlock()
		p, err := s.program(ctx, g)
		if err != nil {
			return err
		}
		if p.Version == known {
			select {
			case <-changed:
				continue
			case <-time.After(limit - time.Since(began)):
			case <-ctx.Done():
			}
		}
		answer(w, []byte(p.Version))
		return nil
	}
}

// report takes the runner's status and output. It answers with the offset from which the host lacks output.
func (s *Service) report(w http.ResponseWriter, g *guest, query url.Values, data []byte) error {
	offset, err := strconv.ParseUint(query.Get("offset"), 10, 60)
	if err != nil {
		return structs.Errorf(structs.KindInvalid, "invalid offset (want a number)")
	}
	if query.Has("state") {
		g.setStatus(status{query.Get("version"), query.Get("state")})
	}
	if !g.rate.AllowN(time.Now(), len(data)) {
		w.Header().Set("Retry-After", "1")
		http.Error(w, "too much output", http.StatusTooManyRequests)
		return nil
	}
	end, err := g.output.write(int64(offset), data, query.Get("oldest") == query.Get("offset"))
	if err != nil { // a full disk must not hold back the result of a run
		s.logger.Error("output of a command dropped", "instance_id", g.id, "bytes", len(data), "error", err)
	}
	answer(w, strconv.AppendInt(nil, end, 10))
	return nil
}
