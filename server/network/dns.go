package network

import (
	"cmp"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ExpandDomain replaces the keywords in a DNS domain.
func ExpandDomain(domain, projectID, projectName, userID, userName string) string {
	return strings.ToLower(strings.NewReplacer("<project_id>", projectID, "<project_name>", projectName,
		"<user_id>", userID, "<user_name>", userName).Replace(domain))
}

// domainFor returns a domain without keywords, for a resource of a project that the caller creates or changes.
func domainFor(rd state.Reader, caller policy.Caller, project structs.ProjectID, domain string) (string, error) {
	if !strings.Contains(domain, "<") {
		return domain, nil
	}
	var projectName, userName string
	if p := identities.GetProject(rd, project); p != nil {
		projectName = p.Name
	}
	if u := identities.GetUser(rd, caller.UserID); u != nil {
		userName = u.Name
	}
	if t := caller.Claims; t != nil { // the state lacks the projects and users of an external Keystone
		userName = cmp.Or(userName, t.UserName)
		if project == caller.ProjectID {
			projectName = cmp.Or(projectName, t.ProjectName)
		}
	}
	expanded := ExpandDomain(domain, string(project), projectName, string(caller.UserID), userName)
	if !networks.ValidDNSName(expanded) {
		return "", invalidInput("dns_domain %s becomes %q (want letters, digits and dashes in the names that its "+
			"keywords stand for)", domain, expanded)
	}
	return expanded, nil
}

// CompleteDomain replaces the keywords in the domain of a port. A port without a domain gets that of its
// network if that has keywords.
func CompleteDomain(rd state.Reader, caller policy.Caller, p *networks.Port) (err error) {
	if n := networks.GetNetwork(rd, p.NetworkID); p.DNSDomain == "" && n.Domain() == "" {
		p.DNSDomain = n.DNSDomain
	}
	p.DNSDomain, err = domainFor(rd, caller, p.ProjectID, p.DNSDomain)
	return err
}

// PortDomain returns the domain of the names of a port, with a final dot.
func PortDomain(rd state.Reader, p *networks.Port) string {
	return cmp.Or(p.Domain(rd), networks.DefaultDomain+".")
}

// checkPortName completes and validates the name of a port. old is empty for a new one.
func checkPortName(rd state.Reader, caller policy.Caller, old, p *networks.Port) error {
	if old.ID != "" && p.DNSName == old.DNSName && p.DNSDomain == old.DNSDomain {
		return nil
	}
	if err := CompleteDomain(rd, caller, p); err != nil || p.DNSName == "" {
		return err
	}
	switch full := networks.FullName(p.HostName(), PortDomain(rd, p)); {
	case strings.HasSuffix(p.DNSName, ".") && p.DNSName != full:
		return invalidInput("dns_name %s is not in the domain of the port (want %s, or a name without a final dot)",
			p.DNSName, full)
	case !networks.ValidDNSName(full):
		return invalidInput("the name %s is too long (want at most %d characters)", full, networks.MaxDNSName)
	}
	return nil
}

// checkFloatingName completes and validates the name of a floating IP.
func checkFloatingName(rd state.Reader, caller policy.Caller, f *networks.FloatingIP) (err error) {
	if (f.DNSName == "") != (f.DNSDomain == "") {
		return invalid(networks.ReasonBadRequest, "Bad floatingip request: dns_name and dns_domain must be "+
			"specified together.")
	}
	if f.DNSDomain, err = domainFor(rd, caller, f.ProjectID, f.DNSDomain); err != nil || f.DNSName == "" {
		return err
	}
	if full := f.DNSName + "." + f.DNSDomain; !networks.ValidDNSName(full) {
		return invalidInput("%q is not a valid name (want a dns_name without a final dot, and at most %d characters "+
			"with the domain)", full, networks.MaxDNSName)
	}
	return nil
}

// unknownProject reports whether a project does not exist. The projects of an external Keystone, whose
// users are not in the state either, cannot be checked.
func unknownProject(rd state.Reader, caller policy.Caller, p structs.ProjectID) bool {
	return identities.GetUser(rd, caller.UserID) != nil && identities.GetProject(rd, p) == nil
}

// CheckZoneProjects returns KindInvalid if a zone names a project that does not exist.
func CheckZoneProjects(rd state.Reader, caller policy.Caller, z *networks.DNSZone) error {
	for _, p := range z.Projects {
		if p != networks.AllProjects && unknownProject(rd, caller, p) {
			return structs.Errorf(structs.KindInvalid, "unknown project %q (want the id of a project)", p)
		}
	}
	return nil
}
