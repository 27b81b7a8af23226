//! A table for each library. A row is an expression that is true, or an expression, `!!` and a part of its error.

use crate::tests::table;

#[test]
fn operators() {
    table(
        r#"
        1 + 2 * 3 - 8 / 3 % 2 == 7 && 2u * 3u == 6u && 1.5 / 0.5 == 3.0 && -(1) == -1
        1 < 1.5 && 2u > 1 && dyn(1) == 1.0 && dyn(1u) == 1 && dyn(1) != 'a' && !(0.0 / 0.0 == 0.0 / 0.0)
        'a' + 'b' == 'ab' && b'a' + b'b' == b'ab' && [1] + [2] == [1, 2] && 'a' < 'b' && false < true
        size('é') == 1 && b'é'.size() == 2 && size([1]) == 1 && {}.size() == 0
        2 in [1, 2] && 'a' in {'a': 1} && !(3 in [1]) && {1: 'a'}[1] == 'a' && {'a': {'b': 1}}.a.b == 1
        {'a': 1, 'b': 2} == {'b': 2, 'a': 1} && [1, 2] != [2, 1] && has({'a': 1}.a) && !has({'a': 1}.b)
        (1 / 0 == 1 || true) && !(1 / 0 == 1 && false) && (true ? 1 : 1 / 0) == 1
        1 / 0 == 1 || false !! division by zero
        1 % 0 == 1 !! modulus by zero
        9223372036854775807 + 1 > 0 !! integer overflow
        -9223372036854775808 / -1 > 0 !! integer overflow
        0u - 1u > 0u !! unsigned integer overflow
        [1][1] == 1 !! index out of bounds: 1
        {'a': 1}.b == 1 !! no such key: b
        dyn('a') + 1 == 1 !! no such overload
    "#,
    );
}

#[test]
fn macros() {
    table(
        r#"
        [1, 2].all(x, x > 0) && [1, 2].exists(x, x == 2) && [1, 2].exists_one(x, x > 1) && ![1, 2].exists_one(x, x > 0)
        [1, 2, 3].map(x, x * 2) == [2, 4, 6] && [1, 2, 3].map(x, x > 1, x * 2) == [4, 6] && [1, 2].filter(x, x > 1) == [2]
        {'b': 1, 'a': 2, 'c': 3}.map(k, k) == ['a', 'b', 'c']
        [0, 1].exists(x, 1 / x == 1) && ![0, 2].all(x, 2 / x == 2) && [[1], [2]].all(x, x.all(x, x > 0))
        [0, 1].map(x, [1].map(y, y / x)[0] == 1 || x == 0) == [true, true]
        [0, 1].all(x, 1 / x == 1) !! division by zero
        [5, 6].all(i, v, v == i + 5) && {'a': 1}.exists(k, v, k == 'a' && v == 1) && [1, 1].existsOne(i, v, i == v)
        [5, 6].transformList(i, v, i + v) == [5, 7] && [5, 6].transformList(i, v, i > 0, v) == [6]
        {'a': 1}.transformMap(k, v, v + 1) == {'a': 2} && ['a'].transformMapEntry(i, v, {v: i}) == {'a': 0}
        [1, 1].transformMapEntry(i, v, {v: i}) == {} !! insert failed: key 1 already exists
    "#,
    );
}

#[test]
fn conversions() {
    table(
        r#"
        int('-5') == -5 && int(2.9) == 2 && uint(5) == 5u && double('1.5') == 1.5 && bool('true') && bytes('a') == b'a'
        string(1) == '1' && string(1.5) == '1.5' && string(1e6) == '1e+06' && string(true) == 'true' && string(b'a') == 'a'
        type(1) == int && type('') == string && type([]) == list && type(null) == null_type && type(int) == type
        type(duration('1s')) == google.protobuf.Duration && type(ip('::1')) == net.IP
        int('a') == 1 !! type conversion error from 'string' to 'int'
        uint(-1) == 1u !! unsigned integer overflow
        int(1e19) == 1 !! integer overflow
    "#,
    );
}

#[test]
fn time() {
    table(
        r#"
        duration('1h30m') == duration('90m') && duration('-1.5s') < duration('0') && string(duration('1m500ms')) == '60.5s'
        duration('90m').getHours() == 1 && duration('2m').getSeconds() == 120
        timestamp('2024-02-28T23:00:00Z') + duration('2h') == timestamp('2024-02-29T02:00:00+01:00')
        timestamp(60) - timestamp(0) == duration('1m') && int(timestamp(60)) == 60 && string(timestamp(10)) == '1970-01-01T00:00:10Z'
        [timestamp('2024-03-01T23:04:05.006Z')].all(t, [t.getFullYear(), t.getMonth(), t.getDate(), t.getDayOfMonth(), t.getDayOfYear(), t.getDayOfWeek(), t.getMilliseconds()] == [2024, 2, 1, 0, 60, 5, 6])
        timestamp(0).getHours('Asia/Tokyo') == 9 && timestamp(0).getMinutes('-00:20') == 40
        timestamp('2027-01-15T19:00:00Z').getHours('America/Vancouver') == 12
        timestamp(0).getHours('Mars') == 0 !! unknown time zone Mars
        timestamp('9999-12-31T23:59:59Z') + duration('1s') > timestamp(0) !! timestamp overflow
        duration('1' + 'd') > duration('0') !! type conversion error
    "#,
    );
}

#[test]
fn optionals() {
    table(
        r#"
        {'a': {'b': 1}}.?a.b.value() == 1 && {'a': {'b': 1}}.?c.b.orValue(2) == 2 && ![1][?1].hasValue() && has({'a': {'b': 1}}.?a.b)
        optional.none().or(optional.of(1)) == optional.of(1) && optional.of(1).orValue(1 / 0) == 1 && !optional.ofNonZeroValue('').hasValue()
        [?optional.none(), ?optional.of(1)] == [1] && {?'a': optional.none(), 'b': 1} == {'b': 1}
        optional.of(1).optMap(x, x + 1).value() == 2 && !optional.of([1]).optFlatMap(x, x[?1]).hasValue()
        [1, 2].first().value() == 1 && [1, 2].last().value() == 2 && [optional.of(1), optional.none()].unwrapOpt() == [1]
        !optional.ofNonZeroValue(timestamp('0001-01-01T00:00:00Z')).hasValue() && optional.ofNonZeroValue(timestamp(0)).hasValue()
        optional.none().value() == 1 !! optional.none() dereference
    "#,
    );
}

#[test]
fn strings() {
    table(
        r#"
        'abc'.contains('b') && 'abc'.startsWith('ab') && 'abc'.endsWith('bc') && !'abc'.endsWith('b')
        'aéc'.charAt(1) == 'é' && 'a'.charAt(1) == '' && 'aéc'.substring(1) == 'éc' && 'aéc'.substring(1, 2) == 'é'
        'ébab'.indexOf('b') == 1 && 'ébab'.indexOf('b', 2) == 3 && 'ébab'.lastIndexOf('b') == 3 && 'ébab'.lastIndexOf('b', 2) == 1 && 'a'.indexOf('b') == -1
        'AÉ'.lowerAscii() == 'aÉ' && 'aé'.upperAscii() == 'Aé' && ' \ta\n'.trim() == 'a'
        'aaa'.replace('a', 'bc') == 'bcbcbc' && 'aaa'.replace('a', '', 2) == 'a' && 'ab'.replace('', '-') == '-a-b-'
        'a,b,c'.split(',') == ['a', 'b', 'c'] && 'a,b,c'.split(',', 2) == ['a', 'b,c'] && 'a'.split(',', 0) == [] && 'aé'.split('') == ['a', 'é']
        ['a', 'b'].join() == 'ab' && ['a', 'b'].join(', ') == 'a, b' && strings.quote('a"\n') == '"a\\"\\n"'
        '%s %d %.2f %x %X %o %b %% %e'.format(['a', -1, 1.005e1, 255, 'z', 8, 5, 1500.0]) == 'a -1 10.05 ff 7A 10 101 % 1.500000e+03'
        '%s %s'.format([[1, 'a'], {'k': true}]) == '[1, "a"] {"k":true}'
        '%d'.format([dyn('a')]) == '' !! error during formatting
        'a'.substring(2) == '' !! index out of range: 2
        'abc'.substring(2, 1) == '' !! invalid substring range
    "#,
    );
}

#[test]
fn lists_and_sets() {
    table(
        r#"
        [1, 2].includes(2) && ![1, 2].includes(3) && ![1, 2].includes([1, 2]) && 'a'.includes('a') && !'ab'.includes('a') && !dyn(1).includes('a')
        [1, 2, 2].isSorted() && !['b', 'a'].isSorted() && [1, 2].sum() == 3 && [0.5, 1.0].sum() == 1.5 && [2, 1, 3].min() == 1 && [2, 3, 1].max() == 3
        [1, 2, 1].indexOf(1) == 0 && [1, 2, 1].lastIndexOf(1) == 2 && [1].indexOf(2) == -1 && dyn([1]).indexOf(dyn(1)) == 0
        [1, 2, 3].slice(1, 2) == [2] && [1, 2].reverse() == [2, 1] && [1, 2, 1].distinct() == [1, 2] && lists.range(3) == [0, 1, 2]
        [[1], [2, 3]].flatten() == [1, 2, 3] && [[[1]]].flatten(2) == [1] && ['b', 'a'].sort() == ['a', 'b'] && ['aa', 'b'].sortBy(x, size(x)) == ['b', 'aa']
        sets.contains([1, 2], [2]) && !sets.contains([2], [1, 2]) && sets.equivalent([1, 2, 1], [2, 1]) && !sets.intersects([1], [2])
        [1.0].filter(x, false).sum() + 0.5 == 0.5 && [duration('1s')].filter(x, false).sum() == duration('0')
        [1].filter(x, false).min() == 1 !! min called on empty list
        [1].slice(0, 2) == [] !! cannot slice(0, 2), list is length 1
        [1.0, 0.0 / 0.0].sort() == [] !! must be comparable
    "#,
    );
}

#[test]
fn regular_expressions() {
    table(
        r#"
        'abc'.matches('b') && matches('a.b', r'^[\w-.]+$') && !'١'.matches(r'\d') && 'A{'.matches('(?i)^(?P<x>a){$')
        'a12b3'.find('[0-9]+') == '12' && 'a'.find('[0-9]') == '' && 'a12b3'.findAll('[0-9]+') == ['12', '3'] && '123'.findAll('[0-9]', 2) == ['1', '2']
        'é'.matches(r'^\pL{1,63}$') && 'ab'.matches(r'^(a|[]b[:digit:]]){2}\z')
        'a'.matches('(?x)a') !! invalid matches argument
        'a'.matches('(' + '') !! error parsing regexp
    "#,
    );
}

#[test]
fn urls() {
    table(
        r#"
        isURL('https://a.io/p') && isURL('/p') && !isURL('a.io') && !isURL('https://a:b') && !isURL('')
        [url('https://u@a.io:443/a b?k=1&k=%32&e#f')].all(u, [u.getScheme(), u.getHost(), u.getHostname(), u.getPort(), u.getEscapedPath()] == ['https', 'a.io:443', 'a.io', '443', '/a%20b'] && u.getQuery() == {'k': ['1', '2'], 'e': ['']})
        url('https://[::1]:80').getHostname() == '::1' && url('/p').getHost() == '' && url('/p') == url('/p')
        url('a') == url('/') !! URL parse error during conversion from string: parse "a": invalid URI for request
    "#,
    );
}

#[test]
fn quantities() {
    table(
        r#"
        isQuantity('1.5Gi') && !isQuantity('1GiB') && quantity('1000m') == quantity('1') && sign(quantity('-1')) == -1
        quantity('1Gi').isGreaterThan(quantity('1G')) && quantity('1m').isLessThan(quantity('1')) && quantity('1').compareTo(quantity('2')) == -1
        quantity('1k').add(20).sub(quantity('10')).asInteger() == 1010 && !quantity('1.5').isInteger() && !quantity('1e20').isInteger()
        quantity('1.5Ki').asApproximateFloat() == 1536.0 && quantity('-1').asApproximateFloat() == -1.0 && quantity('0').asApproximateFloat() == 0.0
        quantity('1.5').asInteger() == 1 !! cannot convert value to integer
        quantity('-1e29').sub(quantity('1e29')).sign() == 1 !! quantity overflow
        quantity('a').isInteger() !! quantities must match
    "#,
    );
}

#[test]
fn addresses_and_networks() {
    table(
        r#"
        isIP('10.0.0.1') && !isIP('010.0.0.1') && !isIP('::ffff:1.2.3.4') && !isIP('fe80::1%eth0') && ip('::1').family() == 6
        ip.isCanonical('2001:db8::a') && !ip.isCanonical('2001:DB8::A') && string(ip('2001:DB8::A')) == '2001:db8::a'
        ip('::').isUnspecified() && ip('127.0.0.2').isLoopback() && ip('ff02::1').isLinkLocalMulticast() && ip('169.254.1.1').isLinkLocalUnicast()
        ip('10.0.0.1').isGlobalUnicast() && !ip('255.255.255.255').isGlobalUnicast()
        cidr('10.0.0.0/8').isMask() && !cidr('10.0.0.1/8').isMask() && cidr('::1/128').isMask()
        isCIDR('10.0.0.1/8') && !isCIDR('10.0.0.0/33') && !isCIDR('10.0.0.0') && cidr('10.0.0.1/8').masked() == cidr('10.0.0.0/8')
        [cidr('10.0.0.1/8')].all(c, c.containsIP('10.1.1.1') && !c.containsIP(ip('::1')) && c.containsCIDR('10.1.0.0/16') && !c.containsCIDR(cidr('10.0.0.0/7')) && c.prefixLength() == 8 && c.ip() == ip('10.0.0.1'))
        ip('a').family() == 4 !! IP Address "a" parse error
    "#,
    );
}

#[test]
fn formats() {
    table(
        r#"
        !format.dns1123Label().validate('a-1').hasValue() && format.dns1035Label().validate('1').value()[0].startsWith('a DNS-1035 label')
        !format.dns1123SubdomainPrefix().validate('a.b-').hasValue() && format.dns1123Subdomain().validate('a.b-').hasValue()
        !format.named('qualifiedName').value().validate('a.io/b').hasValue() && !format.named('other').hasValue()
        [format.uri(), format.uuid(), format.byte(), format.date(), format.datetime(), format.labelValue()].all(f, f.validate('?').hasValue())
        format.date().validate('2024-02-30') == optional.of(['invalid date']) && format.date().validate('2024-02-29') == optional.none()
    "#,
    );
}

#[test]
fn semantic_versions() {
    table(
        r#"
        isSemver('1.2.3-rc.1+b') && !isSemver('v1.2') && isSemver('v1.02', true) && !isSemver('1.2-rc', true) && semver('v01', true) == semver('1.0.0+b')
        semver('1.10.0').isGreaterThan(semver('1.9.0')) && semver('1.0.0-rc').isLessThan(semver('1.0.0')) && semver('1.0.0').compareTo(semver('2.0.0')) == -1
        [semver('1.2.3')].all(v, [v.major(), v.minor(), v.patch()] == [1, 2, 3])
    "#,
    );
}
