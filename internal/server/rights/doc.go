// Package rights authenticates callers and decides what they may do, according to the credentials
// file of a node. The file lists principals, each with its tokens, the names in its certificates,
// and rules:
//
//	{"principals": [{
//		"name": "deployer",
//		"tokens": [{"sha256": "9f86...", "expires": "2027-01-31T12:00:00Z"}],
//		"rules": [{"kind": "lock", "name": "deploy/*", "verbs": ["read", "acquire"]}]
//	}]}
//
// Invariants:
//
//  1. A call is refused if no rule allows it, or if any rule denies it. A rule that denies takes
//     precedence over all others, however general it is. Only such a rule may have wildcards inside its name,
//     and it also denies the name that was meant if it has stray white space (pattern.go).
//  2. Of the rules that allow, only the most specific one for the name applies: a full name takes
//     precedence over a prefix, a longer prefix over a shorter one, and for the same name a rule
//     for one kind over a rule for all kinds. A narrow rule can therefore also take away verbs that
//     a wide rule gives.
//  3. The verbs read and acquire are independent. The verb admin includes both.
//  4. A call about all names with a prefix, such as a list, is allowed only if one rule allows it for
//     all of them, and no other rule takes it away for any of them.
//  5. A credentials file is accepted as a whole or not at all. While it is faulty or missing, the
//     rules that were read last stay in force.
//  6. The package keeps no tokens, only their SHA-256. The file has only these, too.
//  7. A verb that rules for a prefix allow for the lock and the map NAME is also allowed for the lock and the map
//     cron/NAME, unless a rule denies it, or a rule for cron/ withholds it or gives the job to another team.
//
// There is no background goroutine. [Rights] checks whether the file has changed when it is used, at
// most once a second.
//
// The package does not know which right each call needs (package server does), does not verify
// certificates (crypto/tls does), and writes no audit log (package audit does).
package rights
