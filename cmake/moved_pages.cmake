# Messages of earlier releases name pages that are now in docs/reference. The installed manual has a link in each old place.

# moved_page(OLD NEW TITLE [PARAGRAPH])
function(moved_page old new title)
  set(text "# ${title}\n\nMessages of earlier releases name this page. It is now [reference/${new}.md](reference/${new}.md).\n")
  if(ARGC GREATER 3)
    string(APPEND text "\n${ARGV3}\n")
  endif()
  set(page ${CMAKE_CURRENT_BINARY_DIR}/moved_pages/${old}.md)
  file(GENERATE OUTPUT ${page} CONTENT "${text}")
  install(FILES ${page} DESTINATION ${CMAKE_INSTALL_DOCDIR}/docs COMPONENT server)
endfunction()

moved_page(configuration configuration "Configuration")
moved_page(deploy deploy "Deploy" "To replace a CA, also a stolen one, see [Rotate certificates](guides/certificates.md).")
moved_page(eventual eventual "Eventual namespaces")
moved_page(monitoring monitoring "Monitoring")
moved_page(operations operations "Operations"
  "For a full disk and for replicas that differ, see [Troubleshooting](reference/troubleshooting.md). There are guides for
[stores](guides/stores.md), [backups](guides/backup.md) and [upgrades](guides/upgrade.md).")
moved_page(policies policies "Placement policies")
moved_page(troubleshooting troubleshooting "Troubleshooting")
moved_page(users users "Users")
moved_page(why region-why "Why is a region where it is?"
  "To decide whether Flotilla suits a job, see [Why Flotilla, and when not](why-flotilla.md).")
