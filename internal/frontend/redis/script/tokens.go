package script

import "strings"

// A token is a lexical token of Lua 5.1, the version that Redis uses.
type token struct {
	kind       tokenKind
	text       string
	startsLine bool // there is a line break between this token and the previous one
}

type tokenKind uint8

const (
	fixed   tokenKind = iota + 1 // a keyword, an operator or punctuation
	name                         // the name of a variable or field
	literal                      // a number, or a string with its quotes
)

// tokenize splits a script into tokens, and drops comments. It supports only the subset of Lua that lock
// scripts use: it rejects long strings, escape sequences, and numbers other than decimal integers.
func tokenize(text string) (tokens []token, ok bool) {
	for {
		rest, ok := skipBlanks(text)
		if !ok || rest == "" {
			return tokens, ok
		}
		t, size := firstToken(rest)
		if size == 0 {
			return nil, false
		}
		t.startsLine = strings.ContainsAny(text[:len(text)-len(rest)], "\r\n")
		tokens, text = append(tokens, t), rest[size:]
	}
}

// skipBlanks removes leading whitespace and comments from text.
func skipBlanks(text string) (rest string, ok bool) {
	for {
		text = strings.TrimLeft(text, " \t\r\n\v\f")
		comment, isComment := strings.CutPrefix(text, "--")
		if !isComment {
			return text, true
		}
		if level, long := longBracket(comment); long {
			body, after, closed := strings.Cut(comment[len(level)+2:], "]"+level+"]")
			if !closed || level == "" && strings.Contains(body, "[[") { // Lua 5.1 does not allow nested long brackets
				return "", false
			}
			text = after
		} else if end := strings.IndexAny(comment, "\r\n"); end >= 0 {
			text = comment[end:]
		} else {
			return "", true
		}
	}
}

// longBracket reports whether a text begins with a bracket such as [[ or [==[, and returns its equal signs.
func longBracket(text string) (level string, ok bool) {
	text, ok = strings.CutPrefix(text, "[")
	rest := strings.TrimLeft(text, "=")
	return text[:len(text)-len(rest)], ok && strings.HasPrefix(rest, "[")
}

const (
	digits    = "0123456789"
	wordBytes = digits + "_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// firstToken returns the first token in text and its length in bytes. The length is 0 if the token is not supported.
func firstToken(text string) (t token, size int) {
	if text[0] == '"' || text[0] == '\'' {
		return firstString(text)
	}
	rest := strings.TrimLeft(text, wordBytes)
	word := text[:len(text)-len(rest)]
	switch {
	case word == "":
		return firstSymbol(text)
	case isKeyword(word):
		return token{kind: fixed, text: word}, len(word)
	case !beginsWithDigit(word):
		return token{kind: name, text: word}, len(word)
	case strings.TrimLeft(word, digits) == "" && !strings.HasPrefix(rest, "."):
		return token{kind: literal, text: word}, len(word)
	}
	return token{}, 0 // Lua reads "1then" and "1..x" as malformed numbers
}

func beginsWithDigit(text string) bool { return text != "" && strings.IndexByte(digits, text[0]) >= 0 }

// firstString reads the string literal at the start of text. It normalizes the literal to double quotes, unless
// the string contains a double quote.
func firstString(text string) (t token, size int) {
	content, _, closed := strings.Cut(text[1:], text[:1])
	if !closed || strings.ContainsAny(content, "\\\r\n") {
		return token{}, 0
	}
	quote := `"`
	if strings.Contains(content, quote) {
		quote = "'"
	}
	return token{kind: literal, text: quote + content + quote}, len(content) + 2
}

func firstSymbol(text string) (t token, size int) {
	switch two := text[:min(2, len(text))]; {
	case two == "[[", two == "[=", strings.HasPrefix(text, "..."), text[0] == '.' && beginsWithDigit(text[1:]):
		return token{}, 0
	case two == "==", two == "~=", two == "<=", two == ">=", two == "..":
		return token{kind: fixed, text: two}, 2
	case strings.IndexByte("+-*/%^#<>=(){}[];:,.", text[0]) >= 0:
		return token{kind: fixed, text: text[:1]}, 1
	}
	return token{}, 0
}

func isKeyword(word string) bool {
	switch word {
	case "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil",
		"not", "or", "repeat", "return", "then", "true", "until", "while":
		return true
	}
	return false
}
