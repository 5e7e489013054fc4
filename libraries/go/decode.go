package pbft

import "strings"

// work is an execute or a read.
type work struct{ Execute, Read *request }

// decodeWork avoids encoding/json for the calls where it can, because that would take half of a small call's time.
func decodeWork(line string) work {
	var message work
	head, list, _ := strings.Cut(line, `"calls":[`)
	calls, plain := plainCalls(list)
	if !plain {
		decode(line, &message)
		return message
	}
	decode(head+`"calls":[]}}`, &message)
	for _, request := range []*request{message.Execute, message.Read} {
		if request != nil {
			request.Calls = calls
		}
	}
	return message
}

// plainCalls returns false unless the calls end the line, and have no spaces between tokens, escapes or unknown fields.
func plainCalls(list string) ([]Call, bool) {
	if strings.Contains(list, `\`) {
		return nil, false
	}
	// Without escapes, every quotation mark begins or ends a string.
	next := func() (part string) {
		part, list, _ = strings.Cut(list, `"`)
		return part
	}
	if next() != "{" {
		return nil, false
	}
	calls := make([]Call, 0, strings.Count(list, `"},{"`)+1)
	var call Call
	for {
		field := call.field(next())
		if field == nil || next() != ":" {
			return nil, false
		}
		*field = next()
		switch after := next(); after {
		case ",":
		case "},{":
			calls = append(calls, call)
			call = Call{}
		default:
			return append(calls, call), after == "}]}}\n"
		}
	}
}

func (c *Call) field(name string) *string {
	switch name {
	case "client":
		return &c.Client
	case "account":
		return &c.Account
	case "user":
		return &c.User
	case "timer":
		return &c.Timer
	case "operation":
		return &c.Operation
	}
	return nil
}

// decodeValues avoids encoding/json where it can, because that would allocate for each value.
func decodeValues(line string) []optional {
	if values, plain := plainValues(line); plain {
		return values
	}
	var answer struct{ Values []*string }
	decode(line, &answer)
	values := make([]optional, len(answer.Values))
	for i, text := range answer.Values {
		if text != nil {
			values[i] = optional{text: *text, exists: true}
		}
	}
	return values
}

// plainValues returns false unless the line has only the values, and no spaces between tokens or escapes.
func plainValues(line string) ([]optional, bool) {
	const head = `{"values":[`
	if !strings.HasPrefix(line, head) || strings.Contains(line, `\`) {
		return nil, false
	}
	list := line[len(head):]
	var values []optional
	for {
		var value optional
		switch {
		case strings.HasPrefix(list, `"`):
			value.text, list, value.exists = strings.Cut(list[1:], `"`)
		case strings.HasPrefix(list, "null"):
			list = list[len("null"):]
		default:
			return nil, false
		}
		values = append(values, value)
		if !strings.HasPrefix(list, ",") {
			return values, list == "]}\n"
		}
		list = list[1:]
	}
}
