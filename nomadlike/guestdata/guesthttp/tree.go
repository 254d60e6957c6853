// Package guesthttp is the HTTP side of package guestdata: it serves the pages of a guest and asks
// the operator's vendor data services. Hosts (client/metadata) and servers (server/metadata) share
// it, and differ only in how they find the guest. No other package of nomadlike may import it.
package guesthttp

import (
	"context"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Timeout limits the work for one request. Vendor data services have shorter timeouts.
const Timeout = 30 * time.Second

// Tree serves the pages of guests.
type Tree struct {
	// SetPassword stores the encrypted password that a guest reports.
	SetPassword func(ctx context.Context, id structs.InstanceID, password string) error
	// SetResult stores the exit code that the guest of a batch job reports.
	SetResult  func(ctx context.Context, id structs.InstanceID, code uint8) error
	VendorData *VendorData // may be nil
	// LimitHops sets the time to live of the packets that answer a request. Without it there are no tokens.
	LimitHops func(r *http.Request, hops int) error
}

// Finder returns the guest that a request comes from, or an error.
type Finder func(ctx context.Context) (*guestdata.Guest, error)

// statuses has the kinds of errors that are about the request.
var statuses = map[structs.Kind]int{
	structs.KindInvalid: http.StatusBadRequest, structs.KindForbidden: http.StatusForbidden,
	structs.KindNotFound: http.StatusNotFound, structs.KindConflict: http.StatusConflict,
	structs.KindUnauthorized: http.StatusUnauthorized,
}

// Serve answers a request. The guest gets the text of an error that is about its request. Other
// errors can name hosts and services: Serve answers 500 and returns them for the log.
func (t *Tree) Serve(w http.ResponseWriter, r *http.Request, find Finder) error {
	ctx, cancel := context.WithTimeout(r.Context(), Timeout)
	defer cancel()
	return Refuse(w, t.answer(ctx, w, r, find))
}

// Refuse answers with an error as Serve does, unless it is nil.
func Refuse(w http.ResponseWriter, err error) error {
	if err == nil {
		return nil
	}
	if status, ok := statuses[structs.KindOf(err)]; ok {
		http.Error(w, err.Error(), status)
		return nil
	}
	http.Error(w, "An unknown error has occurred. Please try your request again.", http.StatusInternalServerError)
	return err
}

func (t *Tree) answer(ctx context.Context, w http.ResponseWriter, r *http.Request, find Finder) error {
	if page := guestdata.Root(r.URL.Path); page != nil { // needs no guest
		return send(w, page)
	}
	guest, err := find(ctx)
	if err != nil {
		return err
	}
	if answered, err := t.admit(w, r, guest); answered || err != nil {
		return err
	}
	if path.Clean(r.URL.Path) == resultPath {
		w.Header().Set("Content-Type", "text/plain") // Neutron's proxy fails without it
		return t.setResult(ctx, guest, r)
	}
	if path.Clean(r.URL.Path) == guestdata.CRLPath && guest.CRL != "" {
		return send(w, &guestdata.Page{ContentType: "application/x-pem-file", Body: []byte(guest.CRL)})
	}
	if guest, err = t.VendorData.Add(ctx, guest, guestdata.WantsDynamicVendorData(r.URL.Path)); err != nil {
		return err
	}
	page := guest.Find(r.URL.Path)
	switch {
	case page == nil:
		return structs.Errorf(structs.KindNotFound, "not found")
	case !page.Password || r.Method == http.MethodGet || r.Method == http.MethodHead:
		return send(w, page)
	case r.Method == http.MethodPost:
		w.Header().Set("Content-Type", page.ContentType) // Neutron's proxy fails without it
		return t.setPassword(ctx, guest, r.Body)
	}
	return structs.Errorf(structs.KindInvalid, "GET and POST only are supported.")
}

// send answers with a page. The server leaves out the body of an answer to HEAD.
func send(w http.ResponseWriter, page *guestdata.Page) error {
	w.Header().Set("Content-Type", page.ContentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(page.Body)))
	w.Write(page.Body) // an error means that the guest is gone
	return nil
}

// setPassword stores the password that a guest reports. Like Nova, it ignores an empty one.
func (t *Tree) setPassword(ctx context.Context, guest *guestdata.Guest, body io.Reader) error {
	reported, err := io.ReadAll(io.LimitReader(body, guestdata.MaxPassword+1))
	if err != nil {
		return structs.Errorf(structs.KindInvalid, "the request was not received completely")
	}
	if err := guest.CheckPassword(reported); err != nil || len(reported) == 0 {
		return err
	}
	return t.SetPassword(ctx, guest.ID, string(reported))
}

// resultPath takes the exit code of a guest, as text of at most maxResult bytes.
const resultPath, maxResult = "/kilonova/result", 16

// setResult stores the exit code that a guest reports.
func (t *Tree) setResult(ctx context.Context, guest *guestdata.Guest, r *http.Request) error {
	if r.Method != http.MethodPost {
		return structs.Errorf(structs.KindInvalid, "only POST is supported")
	}
	if guest.Runner { // any user of the guest can send this request
		return structs.Errorf(structs.KindForbidden, "the result of this instance is the exit code of its command")
	}
	text, err := io.ReadAll(io.LimitReader(r.Body, maxResult+1))
	if err != nil {
		return structs.Errorf(structs.KindInvalid, "the request was not received completely")
	}
	code, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 8)
	if err != nil || len(text) > maxResult {
		return structs.Errorf(structs.KindInvalid, "invalid exit code %q (want a number from 0 to 255)", text)
	}
	return t.SetResult(ctx, guest.ID, uint8(code))
}
