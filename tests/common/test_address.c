/* tests/common/test_address.c - parsing and printing of "host:port". */
#include "tests/rpc/rpc_test.h"

#include "common/util/address.h"

static void the_same_address_is_read_in_all_its_forms(void **state)
{
    static const char *const same[] = {
        "db-1.example.org:7410",          " db-1.example.org:7410\r\n",
        "\"db-1.example.org:7410\"",      "http://db-1.example.org:7410",
        "HTTP://db-1.example.org:7410//", "kvd://db-1.example.org:7410",
        "db-1.example.org:7410/",         "tcp://db-1.example.org:7410",
        "kv://db-1.example.org:7410",
    };
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(same); i++) {
        port = 0;
        assert_null(address_parse(kv_bytes_str(same[i]), host, &port));
        assert_string_equal(host, "db-1.example.org");
        assert_int_equal(port, 7410);
    }
}

static void what_is_printed_is_read_back(void **state)
{
    static const char *const hosts[] = {"127.0.0.1", "::1", "fe80::1%eth0",
                                        "localhost"};
    char text[ADDRESS_TEXT_BYTES];
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(hosts); i++) {
        address_print(hosts[i], 7410, text);
        assert_null(address_parse(kv_bytes_str(text), host, &port));
        assert_string_equal(host, hosts[i]);
        assert_int_equal(port, 7410);
    }
    assert_string_equal(address_print("::1", 80, text), "[::1]:80");
}

static void explains_invalid_addresses(void **state)
{
    static const struct {
        const char *text;
        const char *says;
    } cases[] = {
        {"", "has no port"},
        {"localhost", "has no port"},
        {"[::1]", "has no port"},
        {":7410", "has no host"},
        {"http://:1", "has no host"},
        {"::1:7410", "IPv6 without brackets"},
        {"h:", "1 to 65535"},
        {"h:0", "1 to 65535"},
        {"h:65536", "1 to 65535"},
        {"h:1x", "1 to 65535"},
        {"h:99999999999", "1 to 65535"},
        {"h:/", "1 to 65535"},
        {"h::1", "IPv6 without brackets"},
        {"[]:1", "has no host"},
        {"[:1", "is not HOST:PORT"},
        {"]:1", "is not HOST:PORT"},
        {"https://h:1", "URL scheme"},
        {"htt://h:1", "URL scheme"},
        {"://h:1", "URL scheme"},
        {"http://h:1/v1", "1 to 65535"},
        {"a b:1", "is not HOST:PORT"},
        {"u@h:1", "is not HOST:PORT"},
        {"h\x01t:1", "is not HOST:PORT"},
    };
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        const char *wrong = address_parse(kv_bytes_str(cases[i].text), host, &port);

        if (wrong == NULL || strstr(wrong, cases[i].says) == NULL) {
            fail_msg("\"%s\": %s", cases[i].text, wrong == NULL ? "accepted" : wrong);
        }
    }
}

static void ports_are_from_1_to_65535(void **state)
{
    char text[16];
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    for (uint32_t want = 0; want < 70000; want++) {
        (void)snprintf(text, sizeof text, "h:%u", want);
        port = 0;
        assert_int_equal(address_parse(kv_bytes_str(text), host, &port) == NULL,
                         want >= 1 && want <= 65535);
        assert_int_equal(port, want > 65535 ? 0 : want);
    }
    assert_null(address_parse(kv_bytes_str("h:00080"), host, &port));
    assert_int_equal(port, 80);
    assert_non_null(address_parse(kv_bytes_str("h:000080"), host, &port));
    for (int byte = 0x21; byte < 256; byte++) { /* At each position of a port. */
        for (int at = 2; at < 5 && strchr("0123456789:/", byte) == NULL; at++) {
            (void)snprintf(text, sizeof text, "h:123");
            text[at] = (char)byte;
            assert_non_null(address_parse(kv_bytes_str(text), host, &port));
        }
    }
}

/* The parser must not read the bytes before the address. */
static void does_not_read_before_an_address_of_slashes(void **state)
{
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    assert_non_null(address_parse(kv_bytes("h:80////" + 6, 2), host, &port));
    assert_non_null(address_parse(kv_bytes("h:80////" + 6, 0), host, &port));
}

/* Hosts may contain DNS and IPv6 characters, but no list or URL separators. */
static void rejects_separators_in_host_names(void **state)
{
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    for (int byte = 1; byte < 256; byte++) {
        const char text[] = {'h', (char)byte, 't', ':', '1', '\0'};
        bool is_good = byte > ' ' && byte < 0x7f && strchr("/[],=\"@:", byte) == NULL;

        if ((address_parse(kv_bytes_str(text), host, &port) == NULL) != is_good) {
            fail_msg("%02x", (unsigned)byte);
        }
    }
}

static void a_name_may_be_as_long_as_dns_allows(void **state)
{
    char text[300];
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    (void)state;
    memset(text, 'a', sizeof text);
    text[63] = text[127] = text[191] = '.';
    memcpy(text + 253, ":1", 3);
    assert_null(address_parse(kv_bytes_str(text), host, &port));
    assert_int_equal(strlen(host), 253);
    text[63] = 'a';
    assert_non_null(address_parse(kv_bytes_str(text), host, &port));
    text[63] = text[250] = '.';
    text[253] = '.'; /* The trailing dot of the DNS root. */
    memcpy(text + 254, ":1", 3);
    assert_null(address_parse(kv_bytes_str(text), host, &port));
    assert_int_equal(strlen(host), 254);
    text[254] = 'a';
    memcpy(text + 255, ":1", 3);
    assert_non_null(address_parse(kv_bytes_str(text), host, &port));
}

static void splits_a_list_at_any_separator(void **state)
{
    static const char *const same[] = {"a:1,b:2",        "\"a:1, b:2\",\r\n",
                                       "a:1;b:2;",       "'a:1' 'b:2'",
                                       "a:1\r\nb:2\r\n", "\ta:1\tb:2"};
    struct kv_bytes item;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(same); i++) {
        struct kv_bytes list = kv_bytes_str(same[i]);

        assert_true(address_next(&list, &item));
        assert_true(kv_bytes_equal(item, kv_bytes_str("a:1")));
        assert_true(address_next(&list, &item));
        assert_true(kv_bytes_equal(item, kv_bytes_str("b:2")));
        assert_false(address_next(&list, &item));
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test(the_same_address_is_read_in_all_its_forms),
    cmocka_unit_test(what_is_printed_is_read_back),
    cmocka_unit_test(explains_invalid_addresses),
    cmocka_unit_test(ports_are_from_1_to_65535),
    cmocka_unit_test(rejects_separators_in_host_names),
    cmocka_unit_test(does_not_read_before_an_address_of_slashes),
    cmocka_unit_test(a_name_may_be_as_long_as_dns_allows),
    cmocka_unit_test(splits_a_list_at_any_separator),
};

TEST_MAIN("common/address", tests)
