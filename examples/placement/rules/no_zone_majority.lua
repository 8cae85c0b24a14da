-- Payments have five voters, and no zone has a majority of them. If a zone is lost, they rather stay short of voters.
return { scope = { prefix = 'pay/' }, voters = 5, max_per = { zone = 2 } }
