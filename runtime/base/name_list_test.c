#include "base/name_list.h"

#include "base/test.h"

TEST(a_name_matches_whole_items_only)
{
    const char *list = " db1 ,,store*, *.db.*.com";
    CHECK(name_list_matches(list, "db1"));
    CHECK(name_list_matches(list, "store") && name_list_matches(list, "store12"));
    CHECK(name_list_matches(list, "a.db.db.example.com"));
    CHECK(!name_list_matches(list, "db") && !name_list_matches(list, "db12"));
    CHECK(!name_list_matches(list, "restore") && !name_list_matches(list, "a.db.x.com.org"));
    CHECK(!name_list_matches(list, "db1 ,,store"));
    CHECK(!name_list_matches("*", "") && !name_list_matches("", "db1"));
}

TEST_MAIN()
