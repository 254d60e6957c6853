package attestation

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// Verifier returns the verdict on a host with its reason, or an error if it has none. Errors contain no
// secrets. It is called concurrently.
type Verifier func(ctx context.Context, h *instances.Host) (instances.Verdict, string, error)

// maxAnswer is the number of bytes that are read of a verifier's answer.
const maxAnswer = 1 << 20

// Command returns a verifier that runs a program. Exit code 0 is trusted, and 1 untrusted. The first
// line of its standard output is the reason.
func Command(args []string) Verifier {
	return func(ctx context.Context, h *instances.Host) (instances.Verdict, string, error) {
		var out head
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "KILONOVA_ATTEST_HOST="+h.Name, "KILONOVA_ATTEST_HOST_ID="+string(h.ID))
		cmd.Stdout, cmd.WaitDelay = &out, time.Second
		err := cmd.Run()
		reason, _, _ := bytes.Cut(out, []byte("\n"))
		switch {
		case err == nil:
			return instances.Trusted, string(reason), nil
		case ctx.Err() == nil && cmd.ProcessState.ExitCode() == 1:
			return instances.Untrusted, string(reason), nil
		}
		return "", "", fmt.Errorf("run %s: %w", args[0], cmp.Or(ctx.Err(), err))
	}
}

// head keeps the first maxAnswer bytes that are written to it.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), maxAnswer-len(*h))]...)
	return len(p), nil
}

// URL returns a verifier that gets an answer from a web service. {host} and {id} in address stand for
// the name and the id of the host.
func URL(address string, trust *tls.Config) Verifier {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust, IdleConnTimeout: time.Second},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return func(ctx context.Context, h *instances.Host) (instances.Verdict, string, error) {
		own := strings.NewReplacer("{host}", url.QueryEscape(h.Name), "{id}", url.QueryEscape(string(h.ID)))
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, own.Replace(address), nil)
		var response *http.Response
		if err == nil {
			response, err = client.Do(req)
		}
		if err != nil {
			return "", "", fmt.Errorf("ask the verifier: %w", cmp.Or(errors.Unwrap(err), err)) // without the URL
		}
		defer response.Body.Close()
		var a answer
		switch {
		case response.StatusCode == http.StatusNotFound:
			return instances.Unknown, "the verifier does not know the host", nil
		case response.StatusCode != http.StatusOK:
			return "", "", fmt.Errorf("the verifier answers with status %d", response.StatusCode)
		case json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(&a) != nil:
			return "", "", errAnswer
		}
		return a.verdict()
	}
}

var errAnswer = errors.New(`invalid answer of the verifier (want JSON with "trusted", or an agent of Keylime)`)

// answer has either Trusted and Reason, or the Results of Keylime's GET /agents/{id}.
type answer struct {
	Trusted *bool  `json:"trusted"`
	Reason  string `json:"reason"`
	Results struct {
		State        *int   `json:"operational_state"`
		Attestations int    `json:"attestation_count"`
		LastEvent    string `json:"last_event_id"`
	} `json:"results"`
}

// Operational states of an agent of Keylime. In the others, the verifier gets no quotes.
const (
	keylimeGetQuote     = 3
	keylimeProvideV     = 5
	keylimeFailed       = 7
	keylimeInvalidQuote = 9
	keylimeTenantFailed = 10
)

func (a *answer) verdict() (instances.Verdict, string, error) {
	switch agent := a.Results; {
	case a.Trusted != nil && *a.Trusted:
		return instances.Trusted, a.Reason, nil
	case a.Trusted != nil:
		return instances.Untrusted, a.Reason, nil
	case agent.State == nil:
		return "", "", errAnswer
	case (*agent.State == keylimeGetQuote || *agent.State == keylimeProvideV) && agent.Attestations > 0:
		return instances.Trusted, "Keylime accepts its quotes", nil
	case *agent.State == keylimeFailed || *agent.State == keylimeInvalidQuote || *agent.State == keylimeTenantFailed:
		return instances.Untrusted, fmt.Sprintf("Keylime has state %d: %s", *agent.State,
			cmp.Or(agent.LastEvent, "no event")), nil
	}
	return instances.Unknown, fmt.Sprintf("Keylime has no recent quote (state %d)", *a.Results.State), nil
}
