package api

import (
	"context"
	"net/url"
)

// The severities of problems.
const (
	SeverityCritical = "critical" // a service is down, or data is out of reach
	SeverityWarning  = "warning"
)

// CloudProblem is something that needs a person.
type CloudProblem struct {
	// Kind, such as "host-down", names a section of the manual's page on problems. Later releases add kinds.
	Kind     string `json:"kind"`
	Severity string `json:"severity"`
	// ProjectID is "" for a problem of the cloud itself. ProjectName is also "" if the project is gone or external.
	ProjectID   string `json:"project_id"`
	ProjectName string `json:"project_name"`
	// Subject is the name or id of what has the problem. With Kind and ProjectID it identifies the problem.
	Subject string `json:"subject"`
	What    string `json:"what"`
	// Since is when it began, or if the cluster has no record of that, when the server first saw it.
	Since Time `json:"since"`
	// Next is the command line to run next.
	Next string `json:"next"`
}

// ProblemList is what is wrong with a cloud or a project. All is well if it is empty.
type ProblemList struct {
	// Problems has up to 100 of each kind, the critical kinds first.
	Problems []CloudProblem `json:"problems"`
	// Counts has the number of all problems for each kind that has any.
	Counts map[string]int `json:"counts"`
}

// Problems returns the problems of the whole cloud to administrators, and those of their project to other users.
// Administrators can ask for those of one project by its id; otherwise projectID is "".
func (c *Client) Problems(ctx context.Context, projectID string) (*ProblemList, error) {
	query := url.Values{}
	if projectID != "" {
		query.Set("project", projectID)
	}
	var list ProblemList
	if err := c.get(ctx, "/v1/problems", query, &list); err != nil {
		return nil, err
	}
	return &list, nil
}
