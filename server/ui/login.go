package ui

import (
	"cmp"
	"net/http"
	"slices"
)

// credentials are the body of POST /ui/session.
type credentials struct {
	User     string `json:"user"`
	Password string `json:"password"`
	Domain   string `json:"domain"`  // name of the user's domain
	Project  string `json:"project"` // id or name
	Passcode string `json:"passcode"`
	Code     string `json:"code"` // of a link, in place of the other fields
}

// logIn answers POST /ui/session.
func (h *Handler) logIn(w http.ResponseWriter, r *http.Request) error {
	const want = "user and password, or code"
	var in credentials
	if err := allow(w, r, http.MethodPost); err != nil {
		return err
	}
	if err := readJSON(w, r, &in, want); err != nil {
		return err
	}
	var text string
	var err error
	switch {
	case in.Code != "" && in == credentials{Code: in.Code}:
		text, err = h.redeem(r, in.Code)
	case in.Code == "" && in.User != "" && in.Password != "":
		text, err = h.checkPassword(r, in)
	default:
		err = invalidBody(want)
	}
	if err != nil {
		return err
	}
	return h.begin(w, r, text)
}

// checkPassword returns a token for the named project, else for the user's default project, else
// for the first one. The token of a user without projects has no scope.
func (h *Handler) checkPassword(r *http.Request, in credentials) (string, error) {
	method := func(field, secret string) object {
		return object{"user": object{"name": in.User, "domain": object{"name": cmp.Or(in.Domain, "Default")},
			field: secret}}
	}
	identity := object{"methods": []string{"password"}, "password": method("password", in.Password)}
	if in.Passcode != "" {
		identity["methods"], identity["totp"] = []string{"password", "totp"}, method("passcode", in.Passcode)
	}
	auth := object{"identity": identity}
	if in.Project != "" { // the project's domain is not known yet
		auth["scope"] = "unscoped"
	}
	text, err := h.issue(r, auth, "")
	if err != nil {
		return "", err
	}
	if t, err := h.verify(text); err != nil || t.ProjectID != "" {
		return text, err
	}
	projects, err := h.projects(r, text)
	if err != nil || in.Project == "" && len(projects) == 0 {
		return text, err
	}
	i := slices.IndexFunc(projects, func(p named) bool { return p.ID == in.Project })
	if i < 0 {
		i = slices.IndexFunc(projects, func(p named) bool { return in.Project == "" || p.Name == in.Project })
	}
	if i < 0 {
		return "", errNoRole
	}
	return h.rescope(r, text, projects[i].ID)
}
