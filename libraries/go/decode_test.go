package pbft

import (
	"reflect"
	"strings"
	"testing"
)

func TestTheShortcutDecodesAsEncodingJSONDoes(t *testing.T) {
	for _, line := range []string{
		`{"execute":{"version":2,"time":5,"forget":true,"calls":[{"client":"a","operation":"},{"},{"client":"b","operation":""}]}}`,
		`{"read":{"version":1,"calls":[{"client":"a","operation":"é}]}}"}]}}`,
		`{"read":{"calls":[{"client":"a","operation":"\"calls\":[\\\n"}]}}`,
		`{"read":{"calls":[{"client":"a","operation":"x"}],"forget":true}}`,
		`{"read":{"calls":[{"client":"a","operation":"x"},{"operation":"y","client":"b"}]}}`,
		`{"read":{"calls":[{"client":"a","operation":"x","new":"y"}]}}`,
		`{"read":{"calls":[{"client":"a","new":"y","operation":"x"}]}}`,
		`{"read": {"calls": [{"client": "a", "operation": "x"}]}}`,
		`{"read":{"accounts":["calls"],"calls":[{"client":"a","account":"b","user":"c","operation":"x"},{"timer":"t"}]}}`,
		`{"read":{"calls":[]}}`,
	} {
		var expected work
		decode(line, &expected)
		if found := decodeWork(line + "\n"); !reflect.DeepEqual(found, expected) {
			t.Errorf("%s gave %+v and %+v", line, found.Execute, found.Read)
		}
	}
}

func TestTheShortcutDecodesValuesAsEncodingJSONDoes(t *testing.T) {
	for _, line := range []string{
		`{"values":["7",null,"","null","é,]}"]}`,
		`{"values":[null]}`,
		`{"values":["a\"b","\\"]}`,
		`{"values":["a", null]}`,
		`{"values":["a"],"new":["b"]}`,
		`{"new":1,"values":["a"]}`,
		`{"values":[]}`,
	} {
		expected := decodeValues(strings.Replace(line, "{", "{ ", 1))
		if found := decodeValues(line + "\n"); !reflect.DeepEqual(found, expected) {
			t.Errorf("%s gave %+v", line, found)
		}
	}
}
