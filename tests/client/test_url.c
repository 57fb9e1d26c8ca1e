/* tests/client/test_url.c - URLs: what is read, what is refused, what is printed.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "client/url.h"

#define HASH "00ff102030405060708090a0b0c0d0e0f0112233445566778899aabbccddeeff"

static struct url parsed(const char *text)
{
    struct url url;

    assert_null(url_parse(kv_bytes_str(text), &url));
    return url;
}

static void assert_printed(const struct url *url, bool whole, const char *text)
{
    struct buf b;

    buf_init(&b, 64 * 1024);
    (whole ? url_print_whole : url_print)(url, &b);
    assert_int_equal(b.len, strlen(text) + 1);
    assert_string_equal((const char *)b.data, text);
    buf_close(&b);
}

static void each_form_is_read_and_printed_without_its_secret(void **state)
{
    static const struct {
        const char *text;
        enum url_scheme scheme;
        const char *user, *secret, *hosts, *file, *printed;
    } rows[] = {
        {"", URL_BARE, "", "", "", "", ""},
        {"a:1; http://b:2/", URL_BARE, "", "", "a:1; http://b:2/", "",
         "a:1; http://b:2/"},
        {"kvd://a:1,[::1]:2", URL_PLAIN, "", "", "a:1,[::1]:2", "",
         "kvd://a:1,[::1]:2"},
        {" 'KVDS://a:1/'\r\n", URL_TLS, "", "", "a:1", "", "kvds://a:1"},
        {"kvds://shop@a:1,b:2", URL_TLS, "shop", "", "a:1,b:2", "",
         "kvds://shop@a:1,b:2"},
        {"kvds://shop:@a:1", URL_TLS, "shop", "", "a:1", "", "kvds://shop@a:1"},
        {"kvds://a@b.c:p:w@d@a:1", URL_TLS, "a@b.c", "p:w@d", "a:1", "",
         "kvds://a%40b.c@a:1"},
        {"kvds://u:%2F%3f%25+@a:1?ca=/a%20b/c@d", URL_TLS, "u", "/?%+", "a:1",
         "/a b/c@d", "kvds://u@a:1/?ca=/a%20b/c%40d"},
        {"kvds://a:1/?ca=" HASH "0", URL_TLS, "", "", "a:1", HASH "0",
         "kvds://a:1/?ca=" HASH "0"},
        {"kvds://a:1/?ca=" HASH, URL_TLS, "", "", "a:1", "", "kvds://a:1/?ca=" HASH},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct url url = parsed(rows[i].text);

        assert_int_equal(url.scheme, rows[i].scheme);
        assert_string_equal(url.user, rows[i].user);
        assert_string_equal(url.secret, rows[i].secret);
        assert_int_equal(url.hosts.len, strlen(rows[i].hosts));
        assert_memory_equal(url.hosts.data, rows[i].hosts, url.hosts.len);
        assert_string_equal(url.ca_file, rows[i].file);
        assert_printed(&url, false, rows[i].printed);
    }
}

static void a_hash_is_read_as_bytes(void **state)
{
    struct url url = parsed("kvds://a:1/?ca=" HASH);

    (void)state;
    assert_true(url.has_ca_hash);
    assert_memory_equal(url.ca_hash, "\x00\xff\x10", 3);
    assert_int_equal(url.ca_hash[TLS_HASH_BYTES - 1], 0xff);
}

static void the_whole_url_has_the_secret_encoded(void **state)
{
    struct url url = parsed("kvds://u:a@b%2f%c3%a4 c@a:1");

    (void)state;
    assert_printed(&url, true, "kvds://u:a%40b%2f%c3%a4%20c@a:1");
}

static void reports_errors_and_wipes_the_result(void **state)
{
    static const struct {
        const char *text, *why;
    } rows[] = {
        {"kvd://u:hush@a:1", "logging in requires TLS"},
        {"u:hush@a:1", "logging in requires TLS"},
        {"kvd://a:1/?ca=f", "require TLS"},
        {"a:1,kvds://b:2", "in the middle"},
        {"kvds://a:1,kvds://b:2", "once"},
        {"kvds://", "no host"},
        {"kvds://u:hush@/", "no host"},
        {"kvds://:hush@a:1", "user name"},
        {"kvds://Ann:hush@a:1", "user name"},
        {"kvds://u:hush%@a:1", "%25"},
        {"kvds://u:hush%4@a:1", "%25"},
        {"kvds://u:hush%4g@a:1", "%25"},
        {"kvds://u:hush%00@a:1", "NUL byte"},
        {"kvds://u:hu/sh@a:1", "%2f"},
        {"kvds://u:hush@a:1/0", "after the hosts"},
        {"kvds://u:hush@a:1/?ca=f&x=1", "after the hosts"},
        {"kvds://u:hush@a:1/?ca=", "nothing after ca="},
    };
    static const struct url wiped;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct url url;
        const char *why = url_parse(kv_bytes_str(rows[i].text), &url);

        assert_non_null(why);
        if (strstr(why, rows[i].why) == NULL) {
            fail_msg("%s: %s", rows[i].text, why);
        }
        assert_memory_equal(&url, &wiped, sizeof url);
    }
}

static void each_part_may_be_as_long_as_its_limit(void **state)
{
    static const struct {
        const char *before, *behind;
        int most;
    } rows[] = {
        {"kvds://", "@a:1", USER_NAME_BYTES_MAX},
        {"kvds://u:", "@a:1", USER_SECRET_BYTES_MAX},
        {"kvds://a:1/?ca=", "", URL_FILE_BYTES - 1},
    };
    char text[2 * URL_FILE_BYTES];
    struct url url;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (int more = 0; more < 2; more++) {
            (void)snprintf(text, sizeof text, "%s%0*d%s", rows[i].before,
                           rows[i].most + more, 0, rows[i].behind);
            assert_int_equal(url_parse(kv_bytes_str(text), &url) != NULL, more);
        }
    }
}

static void each_byte_of_a_secret_or_file_comes_back(void **state)
{
    (void)state;
    for (int c = 1; c < 256; c++) {
        bool is_plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
                        (c >= '0' && c <= '9') || strchr("-._~", c) != NULL;
        char text[64], want[64], secret[4], file[4];
        struct url url;

        (void)snprintf(text, sizeof text, "kvds://u:%%%02X@a:1/?ca=%%%02x", c, c);
        url = parsed(text);
        assert_true((uint8_t)url.secret[0] == c && url.secret[1] == '\0');
        assert_string_equal(url.ca_file, url.secret);
        (void)snprintf(secret, sizeof secret, is_plain ? "%c" : "%%%02x", c);
        (void)snprintf(file, sizeof file, is_plain || c == '/' ? "%c" : "%%%02x", c);
        (void)snprintf(want, sizeof want, "kvds://u:%s@a:1/?ca=%s", secret, file);
        assert_printed(&url, true, want);
    }
}

static void odd_forms_are_printed_so_that_they_read_the_same(void **state)
{
#define MOST    "0ff102030405060708090a0b0c0d0e0f0112233445566778899aabbccddeeff"
#define NO_HASH "00ff102030405060708090a0b0c0d0e0f0112233445566778899aabbccddeefg"
    static const char *const rows[][2] = {
        {"\xef\xbb\xbf\t\"kvd://a:1\" ", "kvd://a:1"},
        {"kvds://a:1 /?CA=f", "kvds://a:1/?ca=f"},
        {"kvds://root@h", "kvds://root@h"},
        {"kvds://u:@h", "kvds://u@h"},
        {"kvds://a-._:s@h", "kvds://a-._:s@h"},
        {"kvds://h?ca=" NO_HASH, "kvds://h/?ca=" NO_HASH},
        {"kvds://h?ca=%30" MOST, "kvds://h/?ca=%30" MOST},
        {" a:1 ", " a:1 "},
        {"kvd:/", "kvd:/"},
        {"rediss:", "rediss:"},
        {"redissx:1", "redissx:1"},
        {"' '", "' '"},
    };
    struct url url;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        url = parsed(rows[i][0]);
        assert_false(url.has_ca_hash);
        assert_printed(&url, true, rows[i][1]);
    }
    url = parsed("kvds://u:s@a:1/?ca=f");
    url.scheme = URL_PLAIN;
    assert_printed(&url, true, "kvd://a:1");
}

static void only_the_given_bytes_are_read(void **state)
{
    static const struct {
        const char *text;
        size_t len;
        const char *why;
    } rows[] = {
        {"rediss:/", 8, "is for Redis clients; write kvds://USER@HOST:PORT"},
        {"kvds://h?ca=%41", 14,
         "has a % without two hex digits; write a % itself as %25"},
        {"kvds://u:%g1@h", 14,
         "has a % without two hex digits; write a % itself as %25"},
        {"kvds://u:\0@h", 12, "contains a NUL byte"},
        {"kvds://@h", 9,
         "has no valid user name before the @; use 1 to 64 characters from a-z0-9._@-"},
        {"kvds://kvds://", 14,
         "has kvds:// in the middle; write it once, before all hosts"},
        {"kvds://h", 7, "has no host; write kvds://HOST:PORT"},
    };
    struct url url;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *why = url_parse(kv_bytes(rows[i].text, rows[i].len), &url);

        assert_non_null(why);
        assert_string_equal(why, rows[i].why);
    }
    assert_null(url_parse(kv_bytes("kvds://h", 6), &url));
    assert_int_equal(url.scheme, URL_BARE);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_form_is_read_and_printed_without_its_secret),
        cmocka_unit_test(a_hash_is_read_as_bytes),
        cmocka_unit_test(the_whole_url_has_the_secret_encoded),
        cmocka_unit_test(reports_errors_and_wipes_the_result),
        cmocka_unit_test(each_part_may_be_as_long_as_its_limit),
        cmocka_unit_test(each_byte_of_a_secret_or_file_comes_back),
        cmocka_unit_test(odd_forms_are_printed_so_that_they_read_the_same),
        cmocka_unit_test(only_the_given_bytes_are_read),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/url", tests, NULL, NULL);
}
