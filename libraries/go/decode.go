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
	calls := make([]Call, 0, strings.Count(list, `"`)/8+1)
	for next() == "client" && next() == ":" {
		client := next()
		if next() != "," || next() != "operation" || next() != ":" {
			break
		}
		calls = append(calls, Call{Client: client, Operation: next()})
		if after := next(); after != "},{" {
			return calls, after == "}]}}\n"
		}
	}
	return nil, false
}
