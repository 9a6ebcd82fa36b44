package rights

import (
	"regexp"
	"slices"
	"strings"

	"coordd.dev/internal/server/oidc"
)

// The checks in this file reject a mapping if it could match the tokens of unrelated users of the issuer's platform.
// Any user of a platform can request a token with any audience, and can choose the names of branches, environments and
// workflows.

// These expressions recognize a platform by its issuer URL.
var (
	githubURL = regexp.MustCompile(`(?i)^https://(token\.actions\.|[^/]+/_services/token)`)
	gitlabURL = regexp.MustCompile(`(?i)^https://[^/]*gitlab`)
)

// These expressions match the conditions that identify an owner or a project. A condition is written as
// claim=pattern. GitHub's job_workflow_ref and GitLab's ci_config_ref_uri are deliberately left out, because
// other projects can reuse a workflow.
var (
	kubernetesNamespace = regexp.MustCompile(`^sub=system:serviceaccount:[^:*]+:.`)

	githubID   = regexp.MustCompile(`^(sub=)?(repository|repository_owner|enterprise)_id[=:]\d+($|:)|^sub=repo:[^:/]+@\d+/`)
	githubName = regexp.MustCompile(`^(sub=)?(repository_owner|enterprise)[=:][^*]|^(repository=|workflow_ref=|sub=repo:)[^:/]+/`)
	gitlabID   = regexp.MustCompile(`^(sub=)?(job_|source_)?(project|namespace)_id[=:]\d+($|:)`)
	gitlabName = regexp.MustCompile(`^(sub=)?(job_|source_)?(project|namespace)_path[=:][^*]`)
)

// sharedCondition matches conditions that are known not to identify an owner. It applies to unrecognized
// issuers, which include self-hosted GitLab instances and other Kubernetes clusters.
var sharedCondition = regexp.MustCompile(`^(` + strings.Join([]string{
	`(base_|head_)?ref(_\w+)?`, `environment(_\w+)?`, `deployment_tier`, `event_name`, `(job|pipeline)_source`, `runner_\w+`, `run_(number|attempt)`,
	`workflow`, `job_workflow_ref`, `ci_config_ref_uri`, `(\w+_)?sha`, `\w+_visibility`, `user_access_level`, `email_verified`,
}, "|") + `)=|^sub=(system:serviceaccount|[^:/]*)[:/]+\*$`)

// checkOwner reports an error unless a condition restricts the mapping to one namespace, owner or project.
func (p *parser) checkOwner(at place, source oidc.Source, conditions []condition) {
	var texts []string
	for _, c := range conditions {
		texts = append(texts, c.claim+"="+c.pattern)
	}
	has := func(re *regexp.Regexp) bool { return slices.ContainsFunc(texts, re.MatchString) }
	checkProject := func(platform string, id, name *regexp.Regexp, claims string) {
		switch {
		case has(id):
		case has(name):
			p.warn(at, "someone else can take over a "+platform+" name after it is renamed or deleted; add the numeric "+claims)
		default:
			p.errorf(at, "unsafe mapping: any %s user could obtain a matching token; add the numeric %s", platform, claims)
		}
	}
	switch {
	case source.ServiceAccount != "":
		if !has(kubernetesNamespace) {
			p.errorf(at, `unsafe mapping: it is not restricted to a namespace; set the claim sub to "system:serviceaccount:NAMESPACE:*" or name one service account`)
		}
	case githubURL.MatchString(source.URL):
		checkProject("GitHub", githubID, githubName, "repository_id or repository_owner_id")
	case gitlabURL.MatchString(source.URL):
		checkProject("GitLab", gitlabID, gitlabName, "project_id or namespace_id")
	case len(slices.DeleteFunc(texts, sharedCondition.MatchString)) == 0:
		p.errorf(at, "unsafe mapping: any user of the issuer could obtain a matching token; add a claim, such as sub, that identifies your project or namespace")
	}
}
