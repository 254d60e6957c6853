package ui

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	linkTTL = time.Minute
	// linkPath has the code in its fragment, which browsers send to no server and no log.
	linkPath = prefix + "#code="
)

// createLink answers POST /ui/link with the path of a link that logs in once. The session is a
// new login with the body, which is that of the Identity API, or else the token in X-Auth-Token. So
// only credentials get a session of SessionTTL: a link never prolongs a token.
func (h *Handler) createLink(w http.ResponseWriter, r *http.Request) error {
	if err := allow(w, r, http.MethodPost); err != nil {
		return err
	}
	text := r.Header.Get("X-Auth-Token")
	if r.ContentLength != 0 {
		var in struct {
			Auth json.RawMessage `json:"auth"`
		}
		err := readJSON(w, r, &in, "auth")
		if err == nil {
			text, err = h.issue(r, in.Auth, "")
		}
		if err != nil {
			return err
		}
	}
	if _, err := h.verify(text); err != nil {
		return err
	}
	code, err := h.o.Codes.IssueCode(h.codePrefix()+text, linkTTL)
	if err == nil {
		writeJSON(w, http.StatusCreated, object{"path": linkPath + code})
	}
	return err
}

// LocalLink returns the path of a link that logs in once with a password. It works at this handler
// only, and does not expire.
func (h *Handler) LocalLink(user, password string) string {
	code := rand.Text()
	h.localCodes.Store(code, credentials{User: user, Password: password})
	return linkPath + code
}

// redeem uses up the code of a link, and returns its token.
func (h *Handler) redeem(r *http.Request, code string) (string, error) {
	if in, ok := h.localCodes.LoadAndDelete(code); ok {
		return h.checkPassword(r, in.(credentials))
	}
	secret, err := h.o.Codes.RedeemCode(r.Context(), code)
	text, own := strings.CutPrefix(secret, h.codePrefix())
	if structs.IsKind(err, structs.KindUnauthorized) || (err == nil && !own) {
		return "", refuse(http.StatusUnauthorized, "This link was used or has expired. `kilonova ui` prints a new one.")
	}
	return text, err
}

// codePrefix binds a code to this region. Other regions have the same keys, but learn of its use too late.
func (h *Handler) codePrefix() string { return h.o.Region + "\n" }
