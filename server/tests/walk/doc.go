// Package walk has only tests. They send every route that the agent serves as each kind of user, on
// objects of the user's own project and of a foreign one, and compare who gets through with the
// default rules of the real OpenStack services. The files in testdata begin with their formats:
//
//   - routes.tsv has a valid request for each route, and the rules that the real service checks.
//   - rules.tsv has those rules, as the real services define them.
//   - checks.tsv has what the real services check in code, and the intended access to /v1.
//   - setup.tsv has the requests that create the users and objects.
//   - stricter.tsv lists where Kilonova allows less, and why.
package walk
