
// Replaces the secret that the browser keeps. The page then loads again, so that the node can tell whether that has worked.
sessionStorage.clear()
if (document.getElementById('kept') && location.search !== '?done') {
	document.getElementById('kept').hidden = true
	const request = new XMLHttpRequest() // fetch accepts no password
	request.open('GET', location.pathname, true, noSecret, noSecret)
	request.setRequestHeader('Manykv-Console', '1')
	request.onloadend = () => location.replace('?done')
	request.send()
}
