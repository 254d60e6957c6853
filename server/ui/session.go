package ui

import (
	"net/http"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// session is what the page may know about a login.
type session struct {
	User      named     `json:"user"`
	Project   *named    `json:"project"`
	Projects  []named   `json:"projects"`
	Roles     []string  `json:"roles"`
	Admin     bool      `json:"admin"`
	Region    string    `json:"region"`
	ExpiresAt time.Time `json:"expires_at"`
	AuthURL   string    `json:"auth_url"`
	Version   string    `json:"version"`
	Services  Services  `json:"services"`
	Others    []Region  `json:"other_regions,omitempty"`
}

// cookieName has the port, because browsers share cookies between the ports of a host, and those
// can be different clouds.
func (h *Handler) cookieName(r *http.Request) string {
	return strings.TrimSuffix("kilonova_session_"+h.root(r).Port(), "_")
}

// cookieToken returns the session's token, or "". It accepts no second cookie of that name, which a
// page of the same site could have set to replace the session.
func (h *Handler) cookieToken(r *http.Request) string {
	if cookies := r.CookiesNamed(h.cookieName(r)); len(cookies) == 1 {
		return cookies[0].Value
	}
	return ""
}

// setCookie sets the cookie for maxAge seconds. A negative maxAge removes it.
func (h *Handler) setCookie(w http.ResponseWriter, r *http.Request, text string, maxAge int) {
	http.SetCookie(w, &http.Cookie{Name: h.cookieName(r), Value: text, Path: apiPrefix, MaxAge: maxAge, HttpOnly: true,
		SameSite: http.SameSiteStrictMode, Secure: h.root(r).Scheme == "https"})
}

// verify returns errNoSession for an invalid token.
func (h *Handler) verify(text string) (*policy.Token, error) {
	if text == "" {
		return nil, errNoSession
	}
	t, err := h.o.Tokens.Verify(text)
	if err != nil && !structs.IsKind(err, structs.KindUnavailable) {
		return nil, errNoSession
	}
	return t, err
}

func (h *Handler) describe(r *http.Request, text string) (*session, error) {
	t, err := h.verify(text)
	if err != nil {
		return nil, err
	}
	s := &session{User: named{string(t.UserID), t.UserName}, Roles: append([]string{}, t.Roles...),
		Admin: t.Caller(h.o.Policy.Set()).IsAdmin(), Region: h.o.Region, ExpiresAt: t.ExpiresAt.Time().UTC(),
		AuthURL: h.authURL(r), Version: h.o.Version, Services: h.o.Services}
	if h.o.Others != nil {
		s.Others = h.o.Others()
	}
	// A policy or an access rule can forbid the list.
	if s.Projects, err = h.projects(r, text); err != nil &&
		!hasStatus(err, http.StatusUnauthorized, http.StatusForbidden) {
		return nil, err
	}
	if t.ProjectID != "" {
		s.Project = &named{string(t.ProjectID), t.ProjectName}
		if len(s.Projects) == 0 {
			s.Projects = []named{*s.Project}
		}
	}
	return s, nil
}

// begin makes a token the browser's session, and answers with its description.
func (h *Handler) begin(w http.ResponseWriter, r *http.Request, text string) error {
	s, err := h.describe(r, text)
	if err != nil {
		return err
	}
	h.setCookie(w, r, text, max(1, int(time.Until(s.ExpiresAt).Seconds())))
	writeJSON(w, http.StatusOK, s)
	return nil
}

// serveSession answers /ui/api/session. A 401 does not remove the cookie, because another tab may
// have replaced it since the request was sent.
func (h *Handler) serveSession(w http.ResponseWriter, r *http.Request) error {
	if err := allow(w, r, http.MethodGet, http.MethodPut, http.MethodDelete); err != nil {
		return err
	}
	text := h.cookieToken(r)
	switch r.Method {
	case http.MethodPut:
		return h.changeProject(w, r, text)
	case http.MethodDelete:
		return h.logOut(w, r, text)
	}
	s, err := h.describe(r, text)
	if err == nil {
		writeJSON(w, http.StatusOK, s)
	}
	return err
}

func (h *Handler) changeProject(w http.ResponseWriter, r *http.Request, text string) error {
	t, err := h.verify(text)
	if err != nil {
		return err
	}
	var in struct {
		ProjectID string `json:"project_id"`
	}
	if err := readJSON(w, r, &in, "project_id"); err != nil {
		return err
	}
	if in.ProjectID == "" {
		return invalidBody("project_id")
	}
	if in.ProjectID != string(t.ProjectID) {
		if text, err = h.rescope(r, text, in.ProjectID); err != nil {
			return err
		}
	}
	return h.begin(w, r, text)
}

// logOut removes the cookie even if the token cannot be revoked, so that the next user of the
// browser has no session.
func (h *Handler) logOut(w http.ResponseWriter, r *http.Request, text string) error {
	h.setCookie(w, r, "", -1)
	if text != "" {
		if err := h.revoke(r, text); err != nil {
			return err
		}
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}
