// Package rights authenticates and authorizes callers according to a node's credentials file. The file
// lists principals, each with its tokens, certificate names, workloads and rules:
//
//	{"principals": [{
//		"name": "deployer",
//		"tokens": [{"sha256": "9f86...", "expires": "2027-01-31T12:00:00Z"}],
//		"rules": [{"kind": "lock", "name": "deploy/*", "verbs": ["read", "acquire"]}]
//	}]}
//
// Invariants:
//
//  1. A call is rejected if no rule allows it or if any rule denies it. A deny rule overrides all
//     allow rules, even more specific ones. Only deny rules may have wildcards inside the name. If the
//     name in a deny rule contains stray whitespace, the rule also matches the name without it
//     (pattern.go).
//  2. Only the most specific allow rule applies. An exact name overrides a prefix, and a longer
//     prefix overrides a shorter one. If the names are equal, a rule for one kind overrides a rule
//     for all kinds. A narrow rule can therefore withhold verbs that a broader rule grants.
//  3. The verbs "read" and "acquire" are independent. The verb "admin" includes both.
//  4. Some calls, such as listing objects, apply to a whole prefix. They need a single rule that
//     grants the verb for the entire prefix. If another rule withholds the verb for any name under the
//     prefix, the call is rejected.
//  5. A credentials file is loaded completely or not at all. While it is invalid or missing, the
//     previous rules stay in effect. A rule that may have been misread in a way that grants access
//     makes the file invalid (mistakes.go).
//  6. Neither the package nor the file stores tokens, only their SHA-256 hashes. For a JWT, the
//     package keeps the header, the claims and the hash of the signature.
//  7. A cron job called team/backup uses a lock and a map that are both called cron/team/backup. A
//     rule for team/* does not match that name, so the name is also checked without the cron/ prefix.
//     This second check succeeds only if prefix rules allow the verb on both the lock and the map. It
//     never overrides a deny rule. Nor does it override a rule for cron/ that withholds the verb or
//     assigns the job to another team.
//  8. A JWT is accepted only if its claims match the workloads of exactly one principal (mapping.go). Each
//     mapping must be restricted to an owner or a project (owner.go).
//  9. A companion, such as the semaphore gpus@limit=2, has the permissions of its original, gpus. A rule
//     takes precedence if it denies the companion, or if its name includes the "@", as gpus@* does.
//
// There is no background goroutine. Instead, [Rights] checks whether the file has changed when it
// handles a call. It checks at most once per second.
//
// Package admission determines which permissions each call needs, crypto/tls verifies certificates,
// package oidc verifies JWTs, and package audit writes the audit log.
package rights
