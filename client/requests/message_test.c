/* The client has its own code for protobuf messages. These tests compare it with protobuf-c, which decodes the client's
 * requests and encodes the responses. */
#include "testing/fake_server.inc"

#include "proto/kvrpc.pb-c.h"
#include "proto/pdpb.pb-c.h"
#include "proto/adminpb.pb-c.h"

#define BIN(b) ((struct bytes){ (b).data, (b).len })
#define PB_BYTES(text)                                                                             \
    {                                                                                              \
        strlen(text), (uint8_t *)(uintptr_t)(text)                                                 \
    }
/* Sends a protobuf message as the response to the request `f` of the fake server `s`. */
#define ANSWER(type, message)                                                                      \
    do {                                                                                           \
        struct buf packed_ = { 0 };                                                                \
        uint8_t *to_ = buf_reserve(&packed_, type##__get_packed_size(&(message)));                 \
        packed_.len = type##__pack(&(message), to_);                                               \
        fake_answer(s, &f, buf_bytes(&packed_));                                                   \
        buf_free(&packed_);                                                                        \
    } while (0)
/* Like CHECK(), but for the fake server's thread. CHECK() cannot be used there: it fails with a longjmp(), which works
 * only in the thread of the test. */
#define EXPECT(cond)                                                                               \
    do {                                                                                           \
        if (!(cond)) {                                                                             \
            fprintf(stderr, "%s:%d: the request lacks: %s\n", __FILE__, __LINE__, #cond);          \
            abort();                                                                               \
        }                                                                                          \
    } while (0)

static bool equals(ProtobufCBinaryData b, const char *text)
{
    return bytes_equal(BIN(b), BYTES(text));
}

/* Receives requests for raw keys and timestamps, decodes them with protobuf-c, checks their fields, and answers. */
static void serve_raw(struct fake *s)
{
    struct net_frame f;
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    EXPECT(fake_hello(s) && fake_request(s, &f) && f.method == NET_RAW_PUT && f.deadline_ms > 0);
    Flotilla__Kv__RawPutRequest *put =
        flotilla__kv__raw_put_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(put != NULL && put->namespace_id == 300 && equals(put->key, "key") &&
           equals(put->value, "value"));
    flotilla__kv__raw_put_request__free_unpacked(put, NULL);
    Flotilla__Kv__RawPutResponse put_answer = FLOTILLA__KV__RAW_PUT_RESPONSE__INIT;
    put_answer.status = &ok;
    put_answer.hlc = 99;
    ANSWER(flotilla__kv__raw_put_response, put_answer);

    for (int i = 0; i < 3; i++) { /* a value, an empty value, no value */
        EXPECT(fake_request(s, &f) && f.method == NET_RAW_GET);
        Flotilla__Kv__RawGetRequest *get =
            flotilla__kv__raw_get_request__unpack(NULL, f.body.len, f.body.data);
        EXPECT(get != NULL && get->namespace_id == 1 && equals(get->key, "key"));
        flotilla__kv__raw_get_request__free_unpacked(get, NULL);
        Flotilla__Kv__RawGetResponse get_answer = FLOTILLA__KV__RAW_GET_RESPONSE__INIT;
        get_answer.status = &ok;
        get_answer.found = i < 2;
        if (i == 0)
            get_answer.value = (ProtobufCBinaryData)PB_BYTES("what was put");
        ANSWER(flotilla__kv__raw_get_response, get_answer);
    }
    EXPECT(fake_request(s, &f) && f.method == NET_RAW_DELETE);
    Flotilla__Kv__RawDeleteRequest *del =
        flotilla__kv__raw_delete_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(del != NULL && del->namespace_id == 1 && equals(del->key, "key"));
    flotilla__kv__raw_delete_request__free_unpacked(del, NULL);
    Flotilla__Kv__RawDeleteResponse del_answer = FLOTILLA__KV__RAW_DELETE_RESPONSE__INIT;
    del_answer.status = &ok;
    ANSWER(flotilla__kv__raw_delete_response, del_answer);

    EXPECT(fake_request(s, &f) && f.method == NET_GET_TSO);
    Flotilla__Pd__GetTsoRequest *tso =
        flotilla__pd__get_tso_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(tso != NULL && tso->count == 5);
    flotilla__pd__get_tso_request__free_unpacked(tso, NULL);
    Flotilla__Pd__GetTsoResponse tso_answer = FLOTILLA__PD__GET_TSO_RESPONSE__INIT;
    tso_answer.status = &ok;
    tso_answer.first = 0x123456789abcdef;
    tso_answer.count = 5;
    ANSWER(flotilla__pd__get_tso_response, tso_answer);
}

TEST(flotilla_raw_calls_speak_protobuf)
{
    struct fake s = { .scripts = { serve_raw } };
    struct flotilla_error e;
    struct flotilla_value v;
    uint64_t first = 0;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    CHECK_EQ(flotilla_raw_put(db, /* ns */ 300, FLOTILLA_TEXT("key"), FLOTILLA_TEXT("value"), &e),
             FLOTILLA_OK);
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("key"), &v, &e), FLOTILLA_OK);
    CHECK(v.found);
    CHECK_STR(v.data, "what was put");
    CHECK_EQ(v.len, 12);
    flotilla_value_free(&v);
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("key"), &v, &e), FLOTILLA_OK);
    CHECK(v.found && v.data != NULL && v.len == 0); /* empty, but not absent */
    flotilla_value_free(&v);
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("key"), &v, &e), FLOTILLA_OK);
    CHECK(!v.found && v.data == NULL);
    CHECK_EQ(flotilla_delete(db, 1, FLOTILLA_TEXT("key"), &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_get_tso(db, 5, &first, &e), FLOTILLA_OK);
    CHECK_EQ(first, 0x123456789abcdef);
    flotilla_close(db);
    fake_stop(&s);
}

/* Checks requests for versioned keys, and answers them: the second CAS and the second delete with CONFLICT. */
static void serve_cas(struct fake *s)
{
    struct net_frame f;
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT, conflict = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Kv__Conflict detail = FLOTILLA__KV__CONFLICT__INIT;
    conflict.code = ERR_CONFLICT;
    conflict.detail_case = FLOTILLA__KV__STATUS__DETAIL_CONFLICT;
    conflict.conflict = &detail;
    detail.current_version = 10;
    detail.has_value = true;
    detail.current_value = (ProtobufCBinaryData)PB_BYTES("theirs");
    EXPECT(fake_hello(s));
    for (int i = 0; i < 2; i++) {
        EXPECT(fake_request(s, &f) && f.method == NET_CAS);
        Flotilla__Kv__CasRequest *cas =
            flotilla__kv__cas_request__unpack(NULL, f.body.len, f.body.data);
        EXPECT(cas != NULL && cas->namespace_id == 1 && equals(cas->key, "key") &&
               equals(cas->value, "ours"));
        /* the first CAS expects version 0; the second one expects 5, and wants the current value */
        EXPECT(cas->expected_version == 5u * (unsigned)i && cas->want_current == (i == 1));
        flotilla__kv__cas_request__free_unpacked(cas, NULL);
        Flotilla__Kv__CasResponse answer = FLOTILLA__KV__CAS_RESPONSE__INIT;
        answer.status = i == 0 ? &ok : &conflict;
        answer.version = i == 0 ? 1 : 0;
        ANSWER(flotilla__kv__cas_response, answer);
    }
    EXPECT(fake_request(s, &f) && f.method == NET_CAS_GET);
    Flotilla__Kv__CasGetResponse got = FLOTILLA__KV__CAS_GET_RESPONSE__INIT;
    got.status = &ok;
    got.found = false;
    got.version = 12; /* a tombstone */
    ANSWER(flotilla__kv__cas_get_response, got);
    for (int i = 0; i < 2; i++) {
        EXPECT(fake_request(s, &f) && f.method == NET_CAS_DELETE);
        Flotilla__Kv__CasDeleteRequest *del =
            flotilla__kv__cas_delete_request__unpack(NULL, f.body.len, f.body.data);
        EXPECT(del != NULL && del->conditional == (i == 1) &&
               del->expected_version == (i == 1 ? 7 : 0));
        flotilla__kv__cas_delete_request__free_unpacked(del, NULL);
        Flotilla__Kv__CasDeleteResponse answer = FLOTILLA__KV__CAS_DELETE_RESPONSE__INIT;
        detail.has_value = false;
        detail.current_value.len = 0;
        answer.status = i == 0 ? &ok : &conflict;
        answer.version = 13;
        ANSWER(flotilla__kv__cas_delete_response, answer);
    }
}

TEST(flotilla_cas_calls_speak_protobuf)
{
    struct fake s = { .scripts = { serve_cas } };
    struct flotilla_error e;
    struct flotilla_value v;
    uint64_t version = 0, seven = 7;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    struct flotilla_bytes key = FLOTILLA_TEXT("key"), ours = FLOTILLA_TEXT("ours");
    CHECK_EQ(flotilla_cas_put(db, 1, key, /* expected */ 0, ours, &version, NULL, &e), FLOTILLA_OK);
    CHECK_EQ(version, 1);
    CHECK_EQ(flotilla_cas_put(db, 1, key, /* expected */ 5, ours, &version, &v, &e),
             FLOTILLA_CONFLICT);
    CHECK_EQ(v.version, 10);
    CHECK(v.found);
    CHECK_STR(v.data, "theirs");
    CHECK_EQ(version, 1); /* a conflict does not set `version` */
    flotilla_value_free(&v);
    CHECK_EQ(flotilla_cas_get(db, 1, key, &v, &e), FLOTILLA_OK);
    CHECK(!v.found && v.version == 12);
    CHECK_EQ(flotilla_cas_delete(db, 1, key, /* expected */ NULL, &version, /* current */ NULL, &e),
             FLOTILLA_OK);
    CHECK_EQ(version, 13);
    CHECK_EQ(flotilla_cas_delete(db, 1, key, &seven, &version, &v, &e), FLOTILLA_CONFLICT);
    /* the key exists, but a refused delete does not return its value */
    CHECK(v.version == 10 && v.found && v.data == NULL);
    flotilla_close(db);
    fake_stop(&s);
}

/* Checks two batches, each with one write of every kind, and answers them. */
static void serve_batch(struct fake *s)
{
    struct net_frame f;
    EXPECT(fake_hello(s));
    for (int i = 0; i < 2; i++) {
        EXPECT(fake_request(s, &f) && f.method == NET_BATCH);
        Flotilla__Kv__BatchRequest *b =
            flotilla__kv__batch_request__unpack(NULL, f.body.len, f.body.data);
        EXPECT(b != NULL && b->n_commands == 4);
        Flotilla__Kv__Command **c = b->commands;
        EXPECT(c[0]->command_case == FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT &&
               equals(c[0]->raw_put->key, "a") && equals(c[0]->raw_put->value, "1") &&
               c[0]->raw_put->namespace_id == 1);
        EXPECT(c[1]->command_case == FLOTILLA__KV__COMMAND__COMMAND_RAW_DELETE &&
               equals(c[1]->raw_delete->key, "b"));
        EXPECT(c[2]->command_case == FLOTILLA__KV__COMMAND__COMMAND_CAS &&
               equals(c[2]->cas->key, "c") && equals(c[2]->cas->value, "3") &&
               c[2]->cas->expected_version == 9);
        EXPECT(c[3]->command_case == FLOTILLA__KV__COMMAND__COMMAND_CAS_DELETE &&
               equals(c[3]->cas_delete->key, "d") && c[3]->cas_delete->conditional &&
               c[3]->cas_delete->expected_version == 4);
        flotilla__kv__batch_request__free_unpacked(b, NULL);
        Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT, conflict = FLOTILLA__KV__STATUS__INIT;
        Flotilla__Kv__Conflict detail = FLOTILLA__KV__CONFLICT__INIT;
        conflict.code = ERR_CONFLICT;
        conflict.detail_case = FLOTILLA__KV__STATUS__DETAIL_CONFLICT;
        conflict.conflict = &detail;
        detail.current_version = 44;
        Flotilla__Kv__CommandResult r[4], *rows[4];
        for (int k = 0; k < 4; k++) {
            flotilla__kv__command_result__init(&r[k]);
            r[k].status = k == 3 ? &conflict : &ok;
            r[k].version = k == 2 ? 10 : 0;
            rows[k] = &r[k];
        }
        Flotilla__Kv__BatchResponse answer = FLOTILLA__KV__BATCH_RESPONSE__INIT;
        answer.status = &ok;
        answer.results = rows;
        /* The second response lacks one result, so the whole batch is undetermined. */
        answer.n_results = i == 0 ? 4 : 3;
        ANSWER(flotilla__kv__batch_response, answer);
    }
}

TEST(flotilla_batches_speak_protobuf)
{
    struct fake s = { .scripts = { serve_batch } };
    struct flotilla_error e;
    uint64_t version = 0, four = 4;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    struct flotilla_batch *b = flotilla_batch_new();
    /* An empty batch and an empty key are refused. */
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_NONE, FLOTILLA_TEXT("1")),
             FLOTILLA_INVALID_ARGUMENT);
    /* One write of each kind. The server answers the last one with CONFLICT. */
    CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("1")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_delete(b, 1, FLOTILLA_TEXT("b")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_cas_put(b, 1, FLOTILLA_TEXT("c"), /* expected */ 9, FLOTILLA_TEXT("3")),
             FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_cas_delete(b, 1, FLOTILLA_TEXT("d"), &four), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_count(b), 4);
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_result(b, 0, NULL), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_result(b, 2, &version), FLOTILLA_OK);
    CHECK_EQ(version, 10);
    CHECK_EQ(flotilla_batch_result(b, 3, &version), FLOTILLA_CONFLICT);
    CHECK_EQ(version, 44);
    CHECK_EQ(flotilla_batch_result(b, 4, NULL), FLOTILLA_INVALID_ARGUMENT);
    /* The second response lacks one result. */
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(flotilla_batch_result(b, 0, NULL), FLOTILLA_UNDETERMINED);
    flotilla_batch_clear(b);
    CHECK_EQ(flotilla_batch_result(b, 0, NULL), FLOTILLA_INVALID_ARGUMENT);
    flotilla_batch_free(b);
    flotilla_close(db);
    fake_stop(&s);
}

/* Serves the rows "k1" to "k7" in pages of at most three rows, even if a request allows more. */
static void serve_scan(struct fake *s)
{
    struct net_frame f;
    EXPECT(fake_hello(s));
    while (fake_request(s, &f)) {
        EXPECT(f.method == NET_CAS_SCAN);
        Flotilla__Kv__CasScanRequest *r =
            flotilla__kv__cas_scan_request__unpack(NULL, f.body.len, f.body.data);
        EXPECT(r != NULL && r->limit > 0);
        EXPECT(r->end_case == FLOTILLA__KV__CAS_SCAN_REQUEST__END_UNBOUNDED ||
               equals(r->end_key, "k9"));
        int first_row = r->start_key.len == 0 ? 1 : r->start_key.data[1] - '0',
            page_rows = r->limit < 3 ? (int)r->limit : 3;
        Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
        Flotilla__Kv__KeyValue row[3], *rows[3];
        char keys[4][3]; /* the keys of up to three rows; keys[3] is `next_key` */
        Flotilla__Kv__CasScanResponse answer = FLOTILLA__KV__CAS_SCAN_RESPONSE__INIT;
        answer.status = &ok;
        answer.rows = rows;
        for (int i = 0; i < page_rows && first_row + i <= 7; i++) {
            flotilla__kv__key_value__init(&row[i]);
            snprintf(keys[i], 3, "k%d", first_row + i);
            row[i].key = (ProtobufCBinaryData)PB_BYTES(keys[i]);
            row[i].version = (unsigned)(first_row + i) * 100;
            if (!r->keys_only)
                row[i].value = (ProtobufCBinaryData)PB_BYTES("v");
            rows[answer.n_rows++] = &row[i];
        }
        flotilla__kv__cas_scan_request__free_unpacked(r, NULL);
        answer.more = first_row + page_rows <= 7;
        snprintf(keys[3], 3, "k%d", first_row + page_rows);
        if (answer.more)
            answer.next_key = (ProtobufCBinaryData)PB_BYTES(keys[3]);
        ANSWER(flotilla__kv__cas_scan_response, answer);
    }
}

/* Scans versioned keys and checks every row. Returns the number of rows. */
static unsigned scan_rows(struct flotilla *db, const struct flotilla_range *range)
{
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    unsigned n = 0;
    CHECK_EQ(flotilla_cas_scan(db, 1, range, &scan, &e), FLOTILLA_OK);
    while (flotilla_scan_next(scan, &row, &e)) {
        char want[3];
        snprintf(want, sizeof want, "k%u", ++n);
        CHECK_BYTES(bytes_from(row.key.data, row.key.len), BYTES(want));
        CHECK_EQ(row.version, n * 100);
        CHECK_EQ(row.value.len, range != NULL && range->keys_only ? 0 : 1);
    }
    CHECK_EQ(e.code, FLOTILLA_OK);
    CHECK(!flotilla_scan_next(scan, &row, &e)); /* after the end, each call reports the end again */
    CHECK_EQ(e.code, FLOTILLA_OK);
    flotilla_scan_close(scan);
    return n;
}

TEST(flotilla_scans_read_all_pages)
{
    struct fake s = { .scripts = { serve_scan } };
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    CHECK_EQ(scan_rows(db, NULL), 7);
    CHECK_EQ(atomic_load(&s.requests), 3);
    CHECK_EQ(scan_rows(db, &(struct flotilla_range){ .limit = 5, .keys_only = true }), 5);
    CHECK_EQ(scan_rows(db, &(struct flotilla_range){ .page = 1, .end = FLOTILLA_TEXT("k9") }), 7);
    CHECK_EQ(atomic_load(&s.requests), 3 + 2 + 7); /* the pages of the three scans */
    flotilla_close(db);
    fake_stop(&s);
}

/* Answers every request with a page that has one row and the flag `more`, but no `next_key`. */
static void serve_page_without_next_key(struct fake *s)
{
    static const uint8_t page[] = { 0x0a, 0, 0x12, 3, 0x0a, 1, 'k', 0x18, 1 };
    struct net_frame f;
    EXPECT(fake_hello(s));
    while (fake_request(s, &f))
        fake_answer(s, &f, bytes_from(page, sizeof page));
}

TEST(flotilla_scan_returns_no_row_of_a_page_that_has_failed)
{
    struct fake s = { .scripts = { serve_page_without_next_key } };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    CHECK_EQ(flotilla_scan(db, 1, NULL, &scan, &e), FLOTILLA_OK);
    for (int i = 0; i < 3; i++) {
        CHECK(!flotilla_scan_next(scan, &row, &e));
        CHECK_CONTAINS(e.message, "has no valid key to continue from");
    }
    flotilla_scan_close(scan);
    flotilla_close(db);
    fake_stop(&s);
}

/* Checks requests for namespaces and one admin command, and answers them. */
static void serve_namespaces(struct fake *s)
{
    struct net_frame f;
    Flotilla__Kv__Status ok = FLOTILLA__KV__STATUS__INIT;
    Flotilla__Pd__Namespace orders = FLOTILLA__PD__NAMESPACE__INIT,
                            deflt = FLOTILLA__PD__NAMESPACE__INIT;
    orders.id = 17;
    orders.name = (ProtobufCBinaryData)PB_BYTES("orders");
    orders.mode = (ProtobufCBinaryData)PB_BYTES("strong");
    deflt.id = 1;
    deflt.name = (ProtobufCBinaryData)PB_BYTES("default");
    EXPECT(fake_hello(s) && fake_request(s, &f) && f.method == NET_GET_NAMESPACE);
    Flotilla__Pd__GetNamespaceRequest *get =
        flotilla__pd__get_namespace_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(get != NULL && equals(get->name, "orders"));
    flotilla__pd__get_namespace_request__free_unpacked(get, NULL);
    Flotilla__Pd__GetNamespaceResponse got = FLOTILLA__PD__GET_NAMESPACE_RESPONSE__INIT;
    got.status = &ok;
    got.namespace_ = &orders;
    ANSWER(flotilla__pd__get_namespace_response, got);
    EXPECT(fake_request(s, &f) && f.method == NET_CREATE_NAMESPACE);
    Flotilla__Pd__CreateNamespaceRequest *create =
        flotilla__pd__create_namespace_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(create != NULL && equals(create->name, "new") && equals(create->mode, "strong"));
    flotilla__pd__create_namespace_request__free_unpacked(create, NULL);
    fake_answer_status(s, &f, ERR_ALREADY_EXISTS, "\"new\" exists", 0);
    EXPECT(fake_request(s, &f) && f.method == NET_LIST_NAMESPACES);
    Flotilla__Pd__Namespace *all[] = { &deflt, &orders };
    Flotilla__Pd__ListNamespacesResponse list = FLOTILLA__PD__LIST_NAMESPACES_RESPONSE__INIT;
    list.status = &ok;
    list.namespaces = all;
    list.n_namespaces = 2;
    ANSWER(flotilla__pd__list_namespaces_response, list);
    EXPECT(fake_request(s, &f) && f.method == NET_ADMIN);
    Flotilla__Admin__AdminRequest *admin =
        flotilla__admin__admin_request__unpack(NULL, f.body.len, f.body.data);
    EXPECT(admin != NULL && equals(admin->verb, "status") && equals(admin->arguments, "{}"));
    flotilla__admin__admin_request__free_unpacked(admin, NULL);
    Flotilla__Admin__AdminResponse done = FLOTILLA__ADMIN__ADMIN_RESPONSE__INIT;
    done.status = &ok;
    done.result = (ProtobufCBinaryData)PB_BYTES("{\"ready\":true}");
    ANSWER(flotilla__admin__admin_response, done);
}

TEST(flotilla_namespaces_and_admin_speak_protobuf)
{
    struct fake s = { .scripts = { serve_namespaces } };
    struct flotilla_error e;
    struct flotilla_namespace *all;
    size_t count = 0;
    uint32_t id = 0;
    char *json;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 0);
    for (int i = 0; i < 2; i++) { /* the second time the id comes from the cache */
        CHECK_EQ(flotilla_namespace_find(db, "orders", &id, &e), FLOTILLA_OK);
        CHECK_EQ(id, 17);
    }
    CHECK_EQ(flotilla_namespace_find(db, "default", &id, &e), FLOTILLA_OK);
    CHECK_EQ(id, FLOTILLA_NAMESPACE);
    CHECK_EQ(flotilla_namespace_create(db, "new", NULL, &id, &e), FLOTILLA_ALREADY_EXISTS);
    CHECK_STR(e.message, "\"new\" exists");
    CHECK_EQ(flotilla_namespace_list(db, &all, &count, &e), FLOTILLA_OK);
    CHECK_EQ(count, 2);
    CHECK_STR(all[1].name, "orders");
    CHECK_STR(all[1].mode, "strong");
    flotilla_free(all);
    CHECK_EQ(flotilla_admin(db, "status", NULL, &json, &e), FLOTILLA_OK);
    CHECK_STR(json, "{\"ready\":true}");
    flotilla_free(json);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
