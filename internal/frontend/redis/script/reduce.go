package script

import (
	"slices"
	"strconv"
	"strings"
)

// Limits on the scripts that reduce accepts. The longest known script is about 1,100 bytes, and its nesting
// depth is below 10.
const (
	maxReducedText = 8 << 10
	maxDepth       = 40 // nesting depth of blocks and expressions
)

// reduce returns the canonical form of a script (rule S2). The form consists of the script's tokens, separated by
// single spaces, with local variables renamed to _1, _2 and so on. It behaves like the original script, apart from
// the names and line numbers in Lua's error messages. If reduce cannot guarantee that, it returns false.
func reduce(text string) (form string, ok bool) {
	if len(text) > maxReducedText {
		return "", false
	}
	tokens, ok := tokenize(text)
	if !ok {
		return "", false
	}
	r := renamer{rest: tokens}
	if r.block(); r.failed || len(r.rest) > 0 {
		return "", false
	}
	words := make([]string, len(tokens))
	for i, t := range tokens {
		words[i] = t.text
	}
	return strings.Join(words, " "), true
}

// A renamer renames local variables in place. It has to parse Lua's grammar to distinguish variables from
// fields and to find each variable's scope. It rejects repeat loops and non-local function statements. It may
// accept a script that Lua rejects, but Lua then rejects the canonical form too.
type renamer struct {
	rest     []token    // the unread tokens
	scope    []variable // the visible local variables, innermost last
	declared int
	depth    int
	failed   bool
}

type variable struct{ name, newName string }

// fail marks the script as rejected. It also discards the remaining tokens, which terminates all loops.
func (r *renamer) fail() { r.failed, r.rest = true, nil }

func (r *renamer) atKind(kind tokenKind) bool { return len(r.rest) > 0 && r.rest[0].kind == kind }

// at reports whether the next token is one of the given keywords or symbols.
func (r *renamer) at(texts ...string) bool {
	return r.atKind(fixed) && slices.Contains(texts, r.rest[0].text)
}

func (r *renamer) accept(texts ...string) bool {
	ok := r.at(texts...)
	if ok {
		r.rest = r.rest[1:]
	}
	return ok
}

func (r *renamer) expect(texts ...string) {
	if !r.accept(texts...) {
		r.fail()
	}
}

// name reads a name, and returns its token so that the caller can change it.
func (r *renamer) name() *token {
	if !r.atKind(name) {
		r.fail()
		return &token{}
	}
	t := &r.rest[0]
	r.rest = r.rest[1:]
	return t
}

// declaration reads the names of new variables. The caller must add them to the scope at the point where Lua
// makes them visible.
func (r *renamer) declaration() (variables []variable) {
	for more := true; more; more = r.accept(",") {
		t := r.name()
		r.declared++
		v := variable{name: t.text, newName: "_" + strconv.Itoa(r.declared)}
		t.text, variables = v.newName, append(variables, v)
	}
	return variables
}

// variable reads a reference to a variable. A global variable keeps its name, which must not collide with the
// generated names.
func (r *renamer) variable() {
	t := r.name()
	for _, v := range slices.Backward(r.scope) {
		if v.name == t.text {
			t.text = v.newName
			return
		}
	}
	if strings.HasPrefix(t.text, "_") {
		r.fail()
	}
}

// nest increments the nesting depth, and returns a function that decrements it again.
func (r *renamer) nest() (leave func()) {
	if r.depth++; r.depth > maxDepth {
		r.fail()
	}
	return func() { r.depth-- }
}

// block reads a sequence of statements, with the given variables in scope.
func (r *renamer) block(variables ...variable) {
	defer r.nest()()
	outer := len(r.scope)
	r.scope = append(r.scope, variables...)
	for !r.atEndOfBlock() {
		r.statement()
		r.accept(";")
	}
	r.scope = r.scope[:outer]
}

func (r *renamer) atEndOfBlock() bool { return len(r.rest) == 0 || r.at("end", "else", "elseif") }

func (r *renamer) statement() {
	switch {
	case r.accept("local"):
		r.local()
	case r.accept("if"):
		for more := true; more; more = r.accept("elseif") {
			r.expression()
			r.expect("then")
			r.block()
		}
		if r.accept("else") {
			r.block()
		}
		r.expect("end")
	case r.accept("for"):
		variables := r.declaration()
		r.expect("=", "in")
		r.expressions()
		r.doBlock(variables...)
	case r.accept("while"):
		r.expression()
		r.doBlock()
	case r.at("do"):
		r.doBlock()
	case r.accept("return"):
		if !r.atEndOfBlock() && !r.at(";") {
			r.expressions()
		}
	case r.accept("break"):
	default: // a call or an assignment
		for more := true; more; more = r.accept(",") {
			r.chain()
		}
		if r.accept("=") {
			r.expressions()
		}
	}
}

func (r *renamer) doBlock(variables ...variable) {
	r.expect("do")
	r.block(variables...)
	r.expect("end")
}

// local reads what follows "local". A function is visible in its own body, but other variables are not
// visible in the expressions that initialize them.
func (r *renamer) local() {
	if r.accept("function") {
		r.scope = append(r.scope, r.declaration()...)
		r.function()
		return
	}
	variables := r.declaration()
	if r.accept("=") {
		r.expressions()
	}
	r.scope = append(r.scope, variables...)
}

// function reads the parameters and the body of a function.
func (r *renamer) function() {
	var parameters []variable
	if r.expect("("); !r.at(")") {
		parameters = r.declaration()
	}
	r.expect(")")
	r.block(parameters...)
	r.expect("end")
}

func (r *renamer) expressions() {
	for more := true; more; more = r.accept(",") {
		r.expression()
	}
}

// expression reads operands separated by operators. It ignores precedence, which does not affect renaming.
func (r *renamer) expression() {
	defer r.nest()()
	for more := true; more; more = r.accept("+", "-", "*", "/", "%", "^", "..", "==", "~=", "<", "<=", ">", ">=", "and", "or") {
		for r.at("not", "-", "#") {
			r.rest = r.rest[1:]
		}
		switch {
		case r.atKind(literal), r.at("nil", "true", "false"):
			r.rest = r.rest[1:]
		case r.accept("function"):
			r.function()
		case r.accept("{"):
			r.table()
		default:
			r.chain()
		}
	}
}

// chain reads a variable or an expression in parentheses, with the fields, indexes and calls that follow it.
func (r *renamer) chain() {
	if r.accept("(") {
		r.expression()
		r.expect(")")
	} else {
		r.variable()
	}
	for {
		switch {
		case r.accept(".", ":"):
			r.name()
		case r.accept("["):
			r.expression()
			r.expect("]")
		case r.at("(") && r.rest[0].startsLine: // Lua 5.1 rejects this call, but would accept its canonical form
			r.fail()
		case r.accept("("):
			if !r.at(")") {
				r.expressions()
			}
			r.expect(")")
		case r.accept("{"): // a call whose only argument is a table
			r.table()
		case r.atKind(literal): // a call whose only argument is a literal
			r.rest = r.rest[1:]
		default:
			return
		}
	}
}

// table reads what follows "{".
func (r *renamer) table() {
	for more := true; more && !r.at("}"); more = r.accept(",", ";") {
		if r.accept("[") {
			r.expression()
			r.expect("]")
			r.expect("=")
		} else if r.atKind(name) && len(r.rest) > 1 && r.rest[1].text == "=" {
			r.rest = r.rest[2:] // skip a field name and its "="; field names are not renamed
		}
		r.expression()
	}
	r.expect("}")
}
