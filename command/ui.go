package command

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

func init() {
	register(func() *definition {
		var printOnly bool
		return &definition{
			group: groupUse,
			name:  "ui", usage: "[options]", synopsis: "Open the dashboard in a browser", agent: true,
			prose: "Prints a link that logs in to the dashboard with the credentials of the command line. The link " +
				"works once, within a minute. In a terminal on a desktop, the command also opens it.",
			flags: func(set *flag.FlagSet) {
				set.BoolVar(&printOnly, "print", false, "Only print the link, and open no browser")
			},
			run: func(ctx context.Context, s *session, _ []string) error {
				link, err := dashboardLink(ctx, s)
				if err != nil {
					return err
				}
				if _, err := fmt.Fprintln(s.Out, link); err != nil {
					return err
				}
				// The link works only once, so no browser gets it if a script reads the output.
				out, isFile := s.Out.(*os.File)
				opener := browserCommand(runtime.GOOS, os.Getenv)
				if opener != nil && !printOnly && isFile && canRedraw(out) {
					openBrowser(s, opener, link)
				}
				return nil
			},
		}
	})
}

// root returns the scheme and host of the server of the Compute API. The auth URL may be a Keystone's.
func (c *connection) root() (string, error) {
	compute, err := c.compute()
	if err != nil {
		return "", err
	}
	to, err := cloud.ParseAddress(compute.Endpoint)
	if err != nil {
		return "", err
	}
	return to.Scheme + "://" + to.Host, nil
}

func dashboardLink(ctx context.Context, s *session) (string, error) {
	l, err := s.login(ctx)
	if err != nil {
		return "", err
	}
	c, err := s.general.connect(ctx, l)
	if err != nil {
		return "", err
	}
	root, err := c.root()
	if err != nil {
		return "", err
	}
	// Other errors show in the next request.
	_, err = c.provider.Request(ctx, http.MethodGet, root+"/ui/", &gophercloud.RequestOpts{})
	if cloud.IsStatus(err, http.StatusNotImplemented) {
		return "", fmt.Errorf("%s lacks the files of the dashboard (want a server from a package or from `make build`)",
			root)
	}
	var link struct{ Path string }
	request := &gophercloud.RequestOpts{JSONResponse: &link, OkCodes: []int{http.StatusCreated}}
	// Credentials get a longer session than the token, but go only to the server that has seen them.
	if strings.HasPrefix(c.provider.IdentityEndpoint, root+"/") && l.Auth.TokenID == "" {
		scope, err := l.Auth.ToTokenV3ScopeMap()
		if err == nil {
			request.JSONBody, err = l.Auth.ToTokenV3CreateMap(scope)
		}
		if err != nil {
			return "", err
		}
	}
	_, err = c.provider.Request(ctx, http.MethodPost, root+"/ui/link", request)
	if cloud.IsStatus(err, http.StatusNotFound) {
		return "", fmt.Errorf("%s serves no dashboard (want a server with server.ui.enabled)", root)
	} else if err != nil {
		return "", cloud.Explain(err)
	}
	// Only the code is taken from the answer, because the link becomes an argument of a program.
	to, err := url.Parse(link.Path)
	if err != nil {
		return "", fmt.Errorf("invalid link from %s", root)
	}
	return root + "/ui/#" + to.EscapedFragment(), nil
}

// browserCommand returns the program and arguments that open a URL, or nil without a desktop.
func browserCommand(goos string, getenv func(string) string) []string {
	switch {
	case getenv("SUDO_UID") != "": // no browser should run as root
		return nil
	case goos == "windows" && getenv("SSH_CONNECTION") == "":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}
	case goos == "darwin" && getenv("SSH_CONNECTION") == "":
		return []string{"open"}
	case getenv("DISPLAY") != "" || getenv("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open"}
	}
	return nil
}

// openBrowser does not wait, because the program may be the browser itself.
func openBrowser(s *session, opener []string, link string) {
	cmd := exec.Command(opener[0], append(opener[1:], link)...)
	if err := cmd.Start(); err != nil {
		s.notef("Open the link within a minute. No browser was started: %v", err)
		return
	}
	_ = cmd.Process.Release()
}
